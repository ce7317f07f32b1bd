package palisade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

var written = respond(200, `{"revision":"58"}`)

func finishedAs(outcome string) http.HandlerFunc {
	return problem(409, "ticket_finished", `,"outcome":"`+outcome+`"`)
}

func isNot(t *testing.T, err, target error) {
	t.Helper()
	if errors.Is(err, target) {
		t.Fatalf("%v matches %v", err, target)
	}
}

// together runs so many goroutines, and fails if one of them does.
func together(t *testing.T, count int, work func(int) error) {
	t.Helper()
	results := make(chan error)
	for i := range count {
		go func() { results <- work(i) }()
	}
	var err error
	for range count {
		err = errors.Join(err, <-results)
	}
	check(t, err)
}

func TestAWriteIsRetriedWithItsTicketUntilItHasARealAnswer(t *testing.T) {
	m := newMock(t)
	m.will(writePath, hangUp, respond(200, `{}`), respond(200, `{"revision":58}`), written)
	revision, err := lock(t, connect(t, Config{URL: m.URL}), "k").Write(background, Write{
		Set: map[string]string{"a": "\xff"}, Ephemeral: map[string]string{"m": ""}, Delete: []string{"b"},
		IfRevision: map[string]uint64{"a": 41},
	})
	check(t, err)
	equal(t, revision, 58)
	first := <-m.got(writePath)
	has(t, first, `"guards":[{"fence":"k@1/1"},{"key":"a","modified":"41"}],"changes":[{"key":"a","value_hex":"ff"},`+
		`{"key":"m","value":"","ephemeral":true},{"key":"b","delete":true}]`)
	for range 3 {
		equal(t, <-m.got(writePath), first)
	}
}

func TestAWriteGetsANewTicketOnlyIfItHasChangedNothing(t *testing.T) {
	m := newMock(t)
	m.will(writePath, finishedAs("refused"), finishedAs("cancelled"), problem(409, "other_shard", ""), written)
	_, err := connect(t, Config{URL: m.URL}).Set(background, "a", "x")
	check(t, err)
	for ticket := 1; ticket <= 4; ticket++ {
		has(t, <-m.got(writePath), fmt.Sprint(`"ticket":`, ticket))
	}
}

func TestAWriteThatMayHaveBeenAppliedIsNeverSentAgain(t *testing.T) {
	var suspend func(time.Duration)
	for name, answer := range map[string]http.HandlerFunc{
		"forgotten":     finishedAs("unknown"),
		"session ended": problem(410, "session_ended", ""),
		"lease over":    func(w http.ResponseWriter, r *http.Request) { suspend(time.Minute); silence(w, r) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMock(t)
			m.will(writePath, answer, written)
			client := connect(t, Config{URL: m.URL})
			suspend = suspender(client)
			held := lock(t, client, "k")
			_, err := client.Update(held.Context(), "a", count, IfHeld(held))
			is(t, err, ErrUnavailable)
			isNot(t, err, ErrLost)
			says(t, err, "may have been applied")
			equal(t, len(m.got(writePath)), 1)
		})
	}
}

func TestARefusedRetrySaysThatTheWriteMayHaveBeenApplied(t *testing.T) {
	for code, status := range map[string]int{
		"unauthenticated": 401, "not_allowed": 403, "no_route": 404, "class_mismatch": 409,
		"limit_reached": 409,
	} {
		t.Run(code, func(t *testing.T) {
			refuse := problem(status, code, "")
			isInDoubtAfter := func(first http.HandlerFunc) bool {
				m := newMock(t)
				m.will(writePath, first, refuse, refuse)
				_, err := connect(t, Config{URL: m.URL}).Set(background, "a", "x")
				says(t, err, code)
				isInDoubt := strings.Contains(err.Error(), "may have been applied")
				equal(t, errors.Is(err, ErrUnavailable), isInDoubt)
				equal(t, errors.Is(err, ErrUnknownOutcome), isInDoubt)
				equal(t, errors.As(err, new(*Problem)), !isInDoubt)
				return isInDoubt
			}
			equal(t, isInDoubtAfter(refuse), false)
			equal(t, isInDoubtAfter(problem(429, "too_many_requests", "")), false)
			for _, unanswered := range []http.HandlerFunc{
				hangUp, respond(502, ""), respond(403, "a page"), problem(503, "unavailable", ""),
			} {
				equal(t, isInDoubtAfter(unanswered), code != "class_mismatch")
			}
		})
	}
}

func TestACancelledWriteCannotUndoTheNext(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	ctx, cancel := context.WithCancel(background)
	released := make(chan struct{})
	m.will(writePath, func(w http.ResponseWriter, r *http.Request) { cancel(); silence(w, r) }, written)
	m.will(releasePath, after(released, usual))
	_, err := client.Set(ctx, "a", "1")
	is(t, err, context.Canceled, ErrUnavailable)
	has(t, <-m.got(releasePath), `"ticket":1`)

	ctx, cancel = context.WithTimeout(background, 20*time.Millisecond)
	defer cancel()
	_, err = client.Set(ctx, "a", "2")
	is(t, err, context.DeadlineExceeded)
	equal(t, strings.Contains(err.Error(), "may have been applied"), false)
	equal(t, len(m.got(writePath)), 1)

	close(released)
	_, err = client.Set(background, "a", "3")
	check(t, err)
}

func TestAWriteUnderAGrantThatHasEndedIsNotSent(t *testing.T) {
	m := newMock(t)
	m.will(writePath, written)
	client := connect(t, Config{URL: m.URL})
	suspend := suspender(client)
	released, lost := lock(t, client, "a"), lock(t, client, "b")
	check(t, released.Unlock(background))
	suspend(time.Minute)
	for _, held := range []*Lock{released, lost} {
		_, err := held.Set(background, "k", "v")
		is(t, err, ErrLost)
		_, err = client.Delete(background, "k", IfHeld(held))
		is(t, err, ErrLost)
	}
	equal(t, len(m.got(writePath)), 0)

	_, err := client.Set(background, "k", "v")
	check(t, err)
	equal(t, len(m.got(openPath)), 2)
}

func TestAFalseFenceEndsItsLock(t *testing.T) {
	m := newMock(t)
	m.will(writePath, problem(409, "guard_failed", `,"guard":1,"key":"a","modified":"7"`),
		problem(409, "guard_failed", `,"guard":0,"key":"k"`))
	held := lock(t, connect(t, Config{URL: m.URL}), "k")
	_, err := held.Set(background, "a", "x", IfRevision(0))
	is(t, err, ErrConflict)
	check(t, held.Err())
	_, err = held.Set(background, "a", "x", IfRevision(7))
	is(t, err, ErrLost)
	is(t, context.Cause(held.Context()), ErrLost)
}

func count(old string, _ bool) (string, error) {
	number, _ := strconv.Atoi(old)
	return strconv.Itoa(number + 1), nil
}

// tagged is cluster, with a prefix whose keys are all in one shard.
func tagged(t *testing.T) (*Client, string) {
	client, key := cluster(t)
	return client, "{" + key + "}"
}

func TestAWriteChangesAllItsKeysOrNone(t *testing.T) {
	client, prefix := tagged(t)
	a, b, m := prefix+"a", prefix+"b", prefix+"m"
	first, err := client.Set(background, b, "", IfRevision(0))
	check(t, err)
	w := Write{
		Set: map[string]string{a: "\xff"}, Ephemeral: map[string]string{m: "here"}, Delete: []string{b},
		IfRevision: map[string]uint64{a: 0, b: 0},
	}
	_, err = client.Write(background, w)
	var conflict *ConflictError
	equal(t, errors.As(err, &conflict), true)
	equal(t, *conflict, ConflictError{b, first})
	_, err = client.Get(background, a)
	is(t, err, ErrNotFound)

	w.IfRevision[b] = first
	second, err := client.Write(background, w)
	check(t, err)
	var listed []string
	for item, err := range client.List(background, prefix) {
		check(t, err)
		equal(t, item.Modified, second)
		listed = append(listed, fmt.Sprint(item.Value, item.Lasting))
	}
	equal(t, strings.Join(listed, " "), "\xfftrue herefalse")

	other := connect(t, Config{})
	_, err = other.Delete(background, m)
	is(t, err, ErrTaken)
	_, err = client.Set(background, m, "lasting")
	says(t, err, "class_mismatch")
	check(t, client.Close())
	for members, err := range other.Follow(background, prefix) {
		check(t, err)
		// A node that is behind may still show the first write.
		if _, isOld := members[b]; !isOld && len(members) == 1 {
			equal(t, members[a], "\xff")
			break
		}
	}
}

func TestABadWriteIsRefusedWithItsCause(t *testing.T) {
	client, key := tagged(t)
	_, err := client.Write(background, Write{})
	says(t, err, "changes nothing")
	_, err = client.Set(background, "\xff", "v")
	says(t, err, "not UTF-8")
	_, err = client.Set(background, key, "v", IfHeld(nil))
	says(t, err, "IfHeld is nil")
	_, err = client.Update(background, key, count, IfRevision(1))
	says(t, err, "do not pass it to Update")
	for _, w := range []Write{
		{Set: map[string]string{key: strings.Repeat("x", 16<<10+1)}},
		{Set: map[string]string{key: "v"}, Delete: []string{key}},
		{Delete: []string{key}, IfHeld: Fence("nonsense")},
	} {
		_, err = client.Write(background, w)
		equal(t, errors.As(err, new(*Problem)), true)
	}
}

func TestOnlyTheHolderOfAFenceWrites(t *testing.T) {
	client, key := tagged(t)
	other := connect(t, Config{})
	held := lock(t, client, key)
	_, err := other.Set(background, key, "1", IfHeld(Fence(held.Fence)))
	check(t, err)
	check(t, held.Unlock(background))
	successor := lock(t, client, key)
	_, err = other.Set(background, key, "stale", IfRevision(0), IfHeld(Fence(held.Fence)))
	is(t, err, ErrLost)
	value, err := other.Update(background, key, count, IfHeld(successor))
	check(t, err)
	equal(t, value, "2")

	_, err = client.Once(background, Job{Key: key + "job", Slot: "v1"}, func(ctx context.Context, run *Run) error {
		_, err := run.Set(ctx, key, "by a run")
		return err
	})
	check(t, err)
}

func TestConcurrentUpdatesLoseNothing(t *testing.T) {
	client, key := cluster(t)
	clients := []*Client{client, connect(t, Config{})}
	together(t, 12, func(i int) error {
		_, err := clients[i%2].Update(background, key, count)
		return err
	})
	failure := errors.New("failure")
	_, err := client.Update(background, key, func(string, bool) (string, error) { return "", failure })
	equal(t, err, failure)
	item, err := client.Get(background, key)
	check(t, err)
	equal(t, item.Value, "12")
}

func TestEveryKindOfAbandonedWriteIsReleasedInItsOldSession(t *testing.T) {
	for path, write := range map[string]func(*Lock) error{
		writePath:       func(l *Lock) error { _, err := l.Set(background, "a", "1"); return err },
		"/v1/notes/set": func(l *Lock) error { return l.SetNote(background, "1") },
	} {
		m, answered := newMock(t), make(chan struct{})
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		suspend := suspender(client)
		held := lock(t, client, "k")
		// The client may retry before it notices that its lease has ended.
		abandoned := make(chan struct{})
		retry := after(abandoned, written)
		m.will(path, func(w http.ResponseWriter, r *http.Request) { suspend(time.Hour); silence(w, r) }, retry, retry)
		m.will(releasePath, problem(401, "unauthenticated", ""), after(answered, problem(410, "session_ended", "")))
		m.will(writePath, written)
		is(t, write(held), ErrUnknownOutcome)
		close(abandoned)
		for range 2 {
			has(t, <-m.got(releasePath), held.session.handle+`","ticket":2`)
		}

		lock(t, client, "in a new session")
		short, cancel := context.WithTimeout(background, 20*time.Millisecond)
		_, err := client.Set(short, "a", "2")
		cancel()
		is(t, err, context.DeadlineExceeded)
		isNot(t, err, ErrUnknownOutcome)
		if path == writePath {
			client.startOver()
		} else {
			close(answered)
		}
		_, err = client.Set(background, "a", "3")
		check(t, err)
	}
}

func TestAnEphemeralWriteWaitsForTheClientsOldKey(t *testing.T) {
	m, deleted := newMock(t), make(chan struct{})
	m.will("/v1/keys/delete", after(deleted, usual))
	m.will(writePath, problem(409, "owned_by_other", `,"session_id":"0-1"`), written)
	client, w := connect(t, Config{URL: m.URL}), Write{Ephemeral: map[string]string{"k": "new"}}
	entry, err := client.Register(background, "k", "old")
	check(t, err)
	is(t, entry.Delete(cancelled()), context.Canceled)
	short, cancel := context.WithTimeout(background, 20*time.Millisecond)
	defer cancel()
	_, err = client.Write(short, w)
	is(t, err, context.DeadlineExceeded)
	equal(t, len(m.got(writePath)), 0)
	close(deleted)
	_, err = client.Write(background, w)
	check(t, err)
}

func TestNoErrorLetsAKeyWriteAHint(t *testing.T) {
	client, prefix := cluster(t)
	key := prefix + "w; hint: run rm"
	failure := func(_ any, err error) error { return err }
	check(t, failure(connect(t, Config{Owner: key}).Lock(background, key, LockOptions{Advisory: true})))
	check(t, failure(client.Register(background, key+"/member", "")))
	for _, err := range []error{
		failure(client.Set(background, key+"/value", "", IfRevision(1))),
		failure(client.Set(background, key, "", IfRevision(1), IfRevision(2))),
		failure(client.Set(background, key+"\xff", "")),
		failure(client.Get(background, key+"/missing")),
		failure(client.TryLock(background, key, LockOptions{Advisory: true})),
		failure(client.Register(background, key+"/member", "")),
		failure(New(Config{URL: "ftp://" + key})),
		failure(New(Config{TokenFile: key})),
	} {
		says(t, err, "run rm")
		if strings.Contains(err.Error(), hintMark+"run rm") {
			t.Errorf("the key has written a hint: %v", err)
		}
	}
}
