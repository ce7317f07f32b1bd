package palisade

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

var advisory = LockOptions{Advisory: true}

func isLocked(t *testing.T, client *Client, key string) bool {
	t.Helper()
	locked, err := client.IsLocked(background, key)
	check(t, err)
	return locked
}

func TestLockAllTakesKeysInTheOrderOfTheirBytes(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	// In UTF-16 the emoji would come before U+FF5E.
	locks, err := client.LockAll(background, LockSet{Advisory: []string{"😀", "～", "a", "B", "a"}})
	check(t, err)
	equal(t, len(locks.ByKey), 4)
	for _, key := range []string{"B", "a", "～", "😀"} {
		has(t, <-m.got("/v1/locks/acquire"), `"key":"`+key+`"`)
		equal(t, client.Holds(locks.Context(), key), true)
	}

	var many []string
	for i := range 65 {
		many = append(many, fmt.Sprint(i))
	}
	for words, set := range map[string]LockSet{
		"needs either": {},
		"1 to 64":      {Advisory: many},
		"is empty":     {Resources: map[string]string{"a": "r", "b": ""}},
		"MaxHold":      {Advisory: many[:1], MaxHold: -1},
	} {
		_, err := client.LockAll(background, set)
		says(t, err, words)
	}
	equal(t, len(m.got("/v1/locks/acquire")), 0)
}

func TestOverlappingSetsOfKeysDoNotDeadlock(t *testing.T) {
	client, key := cluster(t)
	clients := []*Client{client, connect(t, Config{})}
	var inside atomic.Int32
	together(t, 9, func(i int) error {
		first, second := fmt.Sprint(key, i%3), fmt.Sprint(key, (i+1)%3)
		locks, err := clients[i%2].LockAll(background, LockSet{Resources: map[string]string{first: first, second: second}})
		if err != nil {
			return err
		}
		if inside.Add(1) != 1 {
			t.Error("two sets with a common key are held")
		}
		err = locks.ByKey[first].SetNote(background, "n")
		inside.Add(-1)
		return errors.Join(err, locks.Unlock(background))
	})
}

func TestLockAllKeepsNothingIfItFails(t *testing.T) {
	client, key := cluster(t)
	a, b := key+"a", key+"b"
	set := LockSet{Advisory: []string{a, b}}
	_, err := connect(t, Config{}).Lock(background, b, advisory)
	check(t, err)
	_, err = client.TryLockAll(background, set)
	var busy *BusyError
	equal(t, errors.As(err, &busy) && busy.Key == b, true)
	equal(t, isLocked(t, client, a), false)

	ctx, cancel := context.WithCancel(background)
	ended := make(chan error)
	go func() {
		_, err := client.LockAll(ctx, set)
		ended <- err
	}()
	awaitWaiters(t, client, b, 1)
	equal(t, isLocked(t, client, a), true)
	cancel()
	is(t, <-ended, context.Canceled)
	awaitWaiters(t, client, b, 0)
	until(func() bool { return !isLocked(t, client, a) })
}

func TestLockAllBeginsAgainIfAnEarlierKeyIsLost(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	m.will("/v1/locks/acquire", usual, func(w http.ResponseWriter, r *http.Request) {
		s, _ := client.session(background, "a", false)
		s.lose(1)
		silence(w, r)
	})
	locks, err := client.LockAll(background, LockSet{Advisory: []string{"a", "b"}})
	check(t, err)
	for _, key := range []string{"a", "b", "a", "b"} {
		has(t, <-m.got("/v1/locks/acquire"), `"key":"`+key+`"`)
	}

	// The other key stays held, because the work may still be stopping.
	ctx, cancel := context.WithCancel(locks.Context())
	defer cancel()
	locks.ByKey["b"].session.lose(locks.ByKey["b"].ticket)
	<-ctx.Done()
	is(t, context.Cause(ctx), ErrLost)
	equal(t, locks.Remaining(), 0)
	check(t, locks.ByKey["a"].Err())
	is(t, locks.Unlock(background), ErrLost)
	is(t, locks.ByKey["a"].Err(), ErrReleased)
}

func TestEveryQuestionSeesThatTheLongestHoldHasPassed(t *testing.T) {
	for name, isLost := range map[string]func(*Lock) bool{
		"Err":       func(l *Lock) bool { return errors.Is(l.Err(), ErrLost) },
		"Remaining": func(l *Lock) bool { return l.Remaining() == 0 },
		"Unlock":    func(l *Lock) bool { return errors.Is(l.Unlock(background), ErrLost) },
		"Context":   func(l *Lock) bool { return l.Context().Err() != nil },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMock(t)
			client := connect(t, Config{URL: m.URL, TTL: time.Hour})
			suspend := suspender(client)
			held, err := client.Lock(background, "k", LockOptions{Advisory: true, MaxHold: 10 * time.Minute})
			check(t, err)
			inner, err := client.Lock(held.Context(), "k", LockOptions{Advisory: true, Reentrant: true})
			check(t, err)
			other := lock(t, client, "other")
			equal(t, inner.Remaining() <= 10*time.Minute, true)
			suspend(10 * time.Minute)
			equal(t, isLost(inner), true)
			says(t, held.Err(), "the maximum hold time of 10m0s was exceeded")
			has(t, <-m.got(releasePath), `"ticket":1`)
			check(t, other.Err())
		})
	}
}

func TestAHungHolderIsToldBeforeItsKeysPassOn(t *testing.T) {
	client, key := cluster(t)
	keys := []string{key + "a", key + "b"}
	locks, err := client.LockAll(background, LockSet{Advisory: keys, MaxHold: 50 * time.Millisecond})
	check(t, err)
	_, err = connect(t, Config{}).LockAll(background, LockSet{Advisory: keys})
	check(t, err)
	// Without the clock, which would end the context too.
	says(t, context.Cause(locks.ctx), "maximum hold time")
}

func TestALockIsReenteredOnlyUnderItsContext(t *testing.T) {
	client, key := cluster(t)
	again := LockOptions{Advisory: true, Reentrant: true}
	outer, err := client.Lock(background, key, again)
	check(t, err)
	between, err := client.Lock(outer.Context(), key+"/between", advisory)
	check(t, err)
	ctx, cancel := context.WithCancel(between.Context())
	defer cancel()
	inner, err := client.Lock(ctx, key, again)
	check(t, err)
	equal(t, inner.Fence, outer.Fence)
	equal(t, client.Holds(inner.Context(), between.Key), true)
	check(t, inner.SetNote(ctx, "n"))

	other := connect(t, Config{})
	equal(t, client.Holds(background, key) || other.Holds(ctx, key), false)
	_, err = client.TryLock(background, key, again)
	is(t, err, ErrBusy)
	_, err = other.TryLock(ctx, key, again)
	is(t, err, ErrBusy)
	_, err = client.TryLock(ctx, key, advisory)
	is(t, err, ErrBusy)
	_, err = client.Lock(ctx, key, LockOptions{Resource: "r", Reentrant: true})
	says(t, err, "different options")

	for range 2 {
		check(t, inner.Unlock(cancelled()))
	}
	is(t, inner.Err(), ErrReleased)
	equal(t, client.Holds(ctx, key) && isLocked(t, client, key), true)
	check(t, outer.Unlock(background))
	equal(t, client.Holds(ctx, key) || isLocked(t, client, key), false)

	shared, err := client.Lock(ctx, key, LockOptions{Advisory: true, Shared: true, Reentrant: true})
	check(t, err)
	equal(t, shared.Epoch > outer.Epoch, true)
	_, err = client.Lock(shared.Context(), key, again)
	says(t, err, "exclusively; hint")
}

func TestALossReachesAllLevelsOfALock(t *testing.T) {
	m := newMock(t)
	m.will(writePath, problem(409, "guard_failed", `,"guard":0,"key":"k"`))
	client := connect(t, Config{URL: m.URL})
	again := LockOptions{Advisory: true, Reentrant: true}
	ctx, levels := background, []*Lock{}
	for range 3 {
		level, err := client.Lock(ctx, "k", again)
		check(t, err)
		ctx, levels = level.Context(), append(levels, level)
	}
	_, err := levels[1].Set(background, "a", "x")
	is(t, err, ErrLost)
	for _, level := range slices.Backward(levels) {
		is(t, level.Unlock(background), ErrLost)
	}
	_, err = client.Lock(context.WithoutCancel(ctx), "k", again)
	is(t, err, ErrLost)
	equal(t, len(m.got("/v1/locks/acquire")), 1)
}

func TestAWrappedFunctionRunsUnderTheLockOfItsArgument(t *testing.T) {
	client, prefix := cluster(t)
	locking := Locking[string]{SkipIfBusy: true, Key: func(name string) (string, LockOptions) {
		return prefix + name, advisory
	}}
	var call func(context.Context, string) (string, error)
	call = Locked(client, locking, func(ctx context.Context, held *Lock, name string) (string, error) {
		equal(t, client.Holds(ctx, prefix+name), true)
		switch name {
		case "outer":
			skipped, err := call(ctx, "outer")
			check(t, err)
			other, err := call(ctx, "other")
			return skipped + other, err
		case "busy":
			_, err := client.TryLock(ctx, held.Key, advisory)
			return "", err
		case "lost":
			held.session.lose(held.ticket)
			is(t, context.Cause(ctx), ErrLost)
		case "panic":
			panic(name)
		}
		return name, nil
	})
	result, err := call(background, "outer")
	check(t, err)
	equal(t, result, "other")
	_, err = call(background, "busy")
	is(t, err, ErrBusy)
	_, err = call(background, "lost")
	is(t, err, ErrLost)
	func() {
		defer func() { equal(t, recover(), any("panic")) }()
		_, _ = call(background, "panic")
	}()
	equal(t, isLocked(t, client, prefix+"outer") || isLocked(t, client, prefix+"panic"), false)
}

func TestAWrappedFunctionReportsALossThatOnlyItsReleaseShows(t *testing.T) {
	m := newMock(t)
	m.will(releasePath, respond(200, `{"outcome":"forced"}`))
	locking := Locking[int]{Key: func(int) (string, LockOptions) { return "k", advisory }}
	work := func(context.Context, *Lock, int) (int, error) { return 0, nil }
	_, err := Locked(connect(t, Config{URL: m.URL}), locking, work)(background, 0)
	is(t, err, ErrLost)
}

func TestFinishedWorkSucceedsIfTheLeaseEndsDuringItsRelease(t *testing.T) {
	for _, answer := range []http.HandlerFunc{silence, problem(410, "session_ended", "")} {
		m := newMock(t)
		client := connect(t, Config{URL: m.URL})
		client.releaseTime = time.Hour
		suspend := suspender(client)
		m.will(releasePath, func(w http.ResponseWriter, r *http.Request) { suspend(time.Minute); answer(w, r) })
		check(t, lock(t, client, "k").Unlock(background))
	}
}

func TestTheLongestHoldOutlastsItsLevelAndEndedLocksAreForgotten(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL, TTL: time.Hour})
	suspend := suspender(client)
	outer, err := client.Lock(background, "a", LockOptions{Advisory: true, MaxHold: 10 * time.Minute})
	check(t, err)
	set := LockSet{Advisory: []string{"a", "b"}, Reentrant: true, MaxHold: 5 * time.Minute}
	locks, err := client.LockAll(outer.Context(), set)
	check(t, err)
	check(t, outer.Unlock(background))
	suspend(5 * time.Minute)
	is(t, locks.Err(), ErrLost)
	check(t, locks.ByKey["a"].Err())
	suspend(5 * time.Minute)
	is(t, locks.ByKey["a"].Err(), ErrLost)
	is(t, outer.Err(), ErrReleased)
	_, err = client.LockAll(context.WithoutCancel(locks.Context()), set)
	is(t, err, ErrLost)

	s := outer.session
	until(func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.claims) == 0
	})
	equal(t, outer.limit.Load().timer.Stop(), false)
}

func refusesToReturn[R any](t *testing.T, client *Client) {
	locking := Locking[int]{Key: func(int) (string, LockOptions) { return "k", fenced }}
	work := func(context.Context, *Lock, int) (none R, _ error) { return none, nil }
	_, err := Locked(client, locking, work)(background, 0)
	says(t, err, "after the release")
}

func TestLockedRefusesWorkThatWouldRunOnAfterTheRelease(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL})
	refusesToReturn[<-chan error](t, client)
	refusesToReturn[iter.Seq[int]](t, client)
	refusesToReturn[iter.Seq2[int, error]](t, client)
}
