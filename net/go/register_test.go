package palisade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

const putPath, deletePath = "/v1/keys/put", "/v1/keys/delete"

var (
	isTaken   = problem(409, "owned_by_other", `,"session_id":"0-9"`)
	isEvicted = problem(410, "session_ended", `,"cause":"evicted"`)
)

type sentPut struct {
	Session, Value, Registration string
	Ticket                       uint64
	Replace                      bool
}

func nextPut(t *testing.T, m *mock) (put sentPut) {
	t.Helper()
	check(t, json.Unmarshal([]byte(<-m.got(putPath)), &put))
	return put
}

// awaitRelease skips the releases of other tickets.
func awaitRelease(m *mock, ticket any) {
	for !strings.Contains(<-m.got(releasePath), fmt.Sprintf(`"ticket":%v}`, ticket)) {
	}
}

func register(t *testing.T, client *Client, key, value string) *Registration {
	t.Helper()
	entry, err := client.Register(background, key, value)
	check(t, err)
	return entry
}

func sessionOf(t *testing.T, client *Client, key string) *session {
	t.Helper()
	s, err := client.session(background, key, false)
	check(t, err)
	return s
}

// renewNow spares a test the wait for the renewal that reports lost tickets or the end of the session.
func renewNow(s *session) {
	if answer, err := s.client.proxies.ask(background, s.ctx, nil, s.newRenewal()); err == nil {
		s.loseAll(answer.result.(renewal))
	}
}

func reportDead(t *testing.T, operator *Client, s *session) {
	t.Helper()
	r := newCall(request{path: "/v1/sessions/report-dead", decode: decode[struct{}]})
	r.body = fmt.Appendf(nil, `{"session_id":%q,"evidence":"a test"}`, s.id)
	_, err := operator.proxies.ask(background, background, nil, r)
	check(t, err)
}

// valueAt is empty if there is no such key.
func valueAt(t *testing.T, client *Client, key string) string {
	t.Helper()
	item, err := client.Get(background, key)
	if !errors.Is(err, ErrNotFound) {
		check(t, err)
	}
	return item.Value
}

// count is for a client that is closed, and has therefore written all its records.
func (j journal) count(words string) (n int) {
	for range len(j) {
		line := <-j
		if j <- line; strings.Contains(line, words) {
			n++
		}
	}
	return n
}

func TestOnlyTheFirstPutReplacesAndAllHaveOneNumber(t *testing.T) {
	m := newMock(t)
	m.will(putPath, hangUp, isEvicted)
	client := connect(t, Config{URL: m.URL})
	entry := register(t, client, "k", "1")
	check(t, entry.Set(background, "2"))
	client.startOver()
	number := fmt.Sprint(entry.number)
	for _, replaces := range []bool{true, true, true, false, false} {
		put := nextPut(t, m)
		equal(t, put.Replace, replaces)
		equal(t, put.Registration, number)
	}
	register(t, client, "other", "")
	equal(t, nextPut(t, m).Registration == number, false)
}

func TestARefusedFirstPutFailsAndLeavesNothingBehind(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	for _, code := range []string{"owned_by_other", "limit_reached", "class_mismatch"} {
		m.will(putPath, problem(409, code, ""))
		_, err := client.Register(background, "k", "v")
		says(t, err, code)
	}
	register(t, client, "k", "v")
	equal(t, len(m.got(putPath)), 4)
	equal(t, len(sessionOf(t, client, "k").claims), 1)
}

func TestARegistrationOutlivesItsSessions(t *testing.T) {
	other, key := cluster(t)
	client := connect(t, Config{TTL: time.Hour})
	suspend := suspender(client)
	entry := register(t, client, key, "first")
	check(t, entry.Set(background, "latest"))
	for _, end := range []func(*session){
		func(*session) { suspend(time.Hour) }, // The cluster still has the old session and its key.
		func(s *session) { check(t, s.close(time.Minute)); renewNow(s) },
	} {
		before, err := other.Get(background, key)
		check(t, err)
		end(sessionOf(t, client, key))
		until(func() bool {
			item, err := other.Get(background, key)
			return err == nil && item.Modified > before.Modified
		})
		equal(t, valueAt(t, other, key), "latest")
		check(t, entry.Context().Err())
		equal(t, entry.Remaining(), time.Hour)
	}
	check(t, entry.Delete(background))
	equal(t, valueAt(t, other, key), "")
	is(t, entry.Set(background, "late"), ErrReleased)
}

func TestAReplacedInstanceWaitsUntilTheKeyIsFree(t *testing.T) {
	successor, key := cluster(t)
	log, logger := newJournal()
	client := connect(t, Config{TTL: 3 * time.Second, Logger: logger})
	old := register(t, client, key, "old")
	newer := register(t, successor, key, "new")
	has(t, log.await("replaced or deleted"), key)
	is(t, old.Set(background, "latest"), ErrTaken)
	equal(t, valueAt(t, client, key), "new")
	check(t, old.Err())

	check(t, newer.Delete(background))
	has(t, log.await("is back"), key)
	equal(t, valueAt(t, client, key), "latest")
}

func TestADisplacedRegistrationReturnsWithoutARenewal(t *testing.T) {
	observer, key := cluster(t)
	register(t, connect(t, Config{TTL: 5 * time.Minute}), key, "old")
	for _, exit := range []func(*Registration) error{
		func(r *Registration) error { return r.Delete(background) },
		func(r *Registration) error { return r.client.Close() },
	} {
		newer := register(t, connect(t, Config{}), key, "new")
		equal(t, valueAt(t, observer, key), "new")
		check(t, exit(newer))
		beforeRenewal, cancel := context.WithTimeout(background, time.Minute)
		until(func() bool { return valueAt(t, observer, key) == "old" || beforeRenewal.Err() != nil })
		check(t, beforeRenewal.Err())
		cancel()
	}
}

func TestOnlyAnAbsentKeyIsPutAgain(t *testing.T) {
	event := func(name, data string) string { return "event: " + name + "\ndata: {" + data + "}\n\n" }
	change := func(space, what string) string {
		return event("change", fmt.Sprintf(`"space":%q,"what":%q,"key":"k"`, space, what))
	}
	listing, listed := event("listing", ""), event("listed", "")
	present := listing + event("row", `"space":"ephemeral","what":"stands","key":"k"`) + listed
	for text, puts := range map[string]int{
		listing + listed:                          1,
		present + change("ephemeral", "deleted"):  1,
		present + change("ephemeral", "vanished"): 1,
		listing:                              0,
		present + change("note", "deleted"):  0,
		present + change("ephemeral", "put"): 0,
		present + change("ephemeral", "vanished") + change("ephemeral", "put"): 0,
	} {
		m := newMock(t)
		m.will(watchPath, events(text), problem(403, "not_allowed", ""))
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		entry := register(t, client, "k", "v")
		has(t, <-m.got(watchPath), `"consistency":"linearizable"`)
		until(func() bool { return len(client.watchers) == 0 && len(m.got(putPath)) > puts })
		check(t, entry.Delete(background))
		equal(t, len(m.got(putPath)), 1+puts)
	}
}

func TestOnlySoManyRegistrationsWatchAtATime(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	var first *Registration
	for n := range watchersMax {
		m.will(watchPath, silence)
		first = cmp.Or(first, register(t, client, fmt.Sprint(n), "v"))
		<-m.got(watchPath)
	}
	check(t, register(t, client, "deleted", "v").Delete(background))
	register(t, client, "next", "v")
	equal(t, len(m.got(watchPath)), 0)
	check(t, first.Delete(background))
	has(t, <-m.got(watchPath), `"next"`)
}

func TestDeleteSparesAKeyThatAnotherHasTaken(t *testing.T) {
	client, key := cluster(t)
	successor := connect(t, Config{})
	old := register(t, client, key, "old")
	newer := register(t, successor, key, "new")
	check(t, old.Delete(background))
	equal(t, valueAt(t, client, key), "new")

	check(t, register(t, client, key, "again").Delete(background))
	_, err := client.Set(background, key, "lasting")
	check(t, err)
	check(t, newer.Delete(background))
	equal(t, valueAt(t, client, key), "lasting")
}

func TestALostTicketIsReleasedAndItsKeyIsRetriedWithOneWarning(t *testing.T) {
	m := newMock(t)
	log, logger := newJournal()
	client := connect(t, Config{URL: m.URL, TTL: time.Hour, Logger: logger})
	entry := register(t, client, "k", "v")
	s := sessionOf(t, client, "k")
	check(t, entry.Set(background, "v"))
	outdated, current := nextPut(t, m), nextPut(t, m)
	s.lose(outdated.Ticket)
	has(t, <-m.got(releasePath), `"ticket":1}`)

	m.will(putPath, isTaken, problem(409, "limit_reached", ""), problem(409, "class_mismatch", ""))
	s.lose(current.Ticket)
	awaitRelease(m, current.Ticket)
	for ticket := range uint64(4) {
		put := nextPut(t, m)
		equal(t, put.Ticket, 3+ticket)
		equal(t, put.Replace, false)
		if ticket < 3 {
			nudge(entry.changed) // As if the next renewal were due.
		}
	}
	check(t, entry.Set(background, "v"))
	check(t, client.Close())
	equal(t, log.count("WARN"), 1)
	equal(t, log.count("is back"), 1)
}

func TestALossThatOvertakesThePutsAnswerIsNotMissed(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	s := sessionOf(t, client, "k")
	m.will(putPath, func(w http.ResponseWriter, r *http.Request) { s.lose(1); usual(w, r) })
	register(t, client, "k", "v")
	has(t, <-m.got(releasePath), `"ticket":1}`)
	equal(t, nextPut(t, m).Ticket, 1)
	equal(t, nextPut(t, m).Ticket, 2)
}

func TestAReportedDeathEndsARegistration(t *testing.T) {
	client, key := cluster(t)
	entry := register(t, client, key, "old")
	s := sessionOf(t, client, key)
	reportDead(t, client, s)
	renewNow(s)
	<-entry.Context().Done()
	is(t, context.Cause(entry.Context()), ErrLost)
	is(t, entry.Delete(background), ErrLost)
	equal(t, valueAt(t, client, key), "")
	register(t, client, key, "new")
}

func TestAnEvictionOrARefusedPermissionEndsARegistration(t *testing.T) {
	for _, refusal := range []http.HandlerFunc{isEvicted, problem(403, "not_allowed", "")} {
		for _, isInNewSession := range []bool{false, true} {
			m := newMock(t)
			client := connect(t, Config{URL: m.URL})
			entry := register(t, client, "k", "v")
			if m.will(putPath, refusal); isInNewSession {
				client.startOver()
			} else {
				is(t, entry.Set(background, "v"), ErrLost)
			}
			<-entry.Context().Done()
			is(t, entry.Err(), ErrLost)
			equal(t, len(m.got(putPath)), 2)
		}
	}
}

func TestACloseEndsARegistration(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL})
	entry := register(t, client, "k", "v")
	check(t, client.Close())
	is(t, context.Cause(entry.Context()), ErrClosed)
	is(t, entry.Set(background, "v"), ErrClosed)
}

func TestAValueThatIsSetInAnOutageIsPutAfterTheEarlierOne(t *testing.T) {
	m, answered := newMock(t), make(chan struct{})
	entry := register(t, connect(t, Config{URL: m.URL}), "k", "1")
	nextPut(t, m)
	m.will(putPath, after(answered, usual))
	is(t, entry.Set(cancelled(), "2"), ErrUnknownOutcome)
	equal(t, nextPut(t, m).Value, "2")
	is(t, entry.Set(cancelled(), "3"), ErrUnknownOutcome)
	is(t, entry.Set(cancelled(), "4"), ErrUnknownOutcome)
	says(t, entry.Set(background, strings.Repeat("x", valueBytesMax+1)), "at most 16 KiB")
	equal(t, len(m.got(putPath)), 0)
	close(answered)
	equal(t, nextPut(t, m).Value, "4")
}

func TestDeleteCancelsAnUnansweredPutBeforeItRemovesTheKey(t *testing.T) {
	for _, lapses := range []bool{false, true} {
		m, answered := newMock(t), make(chan struct{})
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		suspend := suspender(client)
		entry := register(t, client, "k", "1")
		first := nextPut(t, m)
		m.will(putPath, silence)
		m.will(releasePath, after(answered, usual))
		_ = entry.Set(cancelled(), "2")
		if nextPut(t, m); lapses {
			suspend(time.Hour)
			<-m.got(openPath)
			<-m.got(openPath)
		}
		short, cancel := context.WithTimeout(background, 20*time.Millisecond)
		is(t, entry.Delete(short), context.DeadlineExceeded)
		cancel()
		has(t, <-m.got(releasePath), first.Session+`","ticket":2`)
		equal(t, len(m.got(deletePath)), 0)
		close(answered)
		check(t, entry.Delete(background))
		has(t, <-m.got(deletePath), first.Session)
		equal(t, len(m.got(putPath)), 0)
	}
}

func TestDeleteReachesEverySessionThatMayOwnTheKey(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	suspend := suspender(client)
	entry := register(t, client, "k", "v")
	m.will(putPath, silence)
	suspend(time.Hour)
	puts := []sentPut{nextPut(t, m), nextPut(t, m)}
	check(t, entry.Delete(background))
	equal(t, len(m.got(deletePath)), 2)
	for _, put := range puts {
		has(t, <-m.got(deletePath), put.Session)
	}
}

func TestARegistrationReturnsAfterARestore(t *testing.T) {
	// The answer "evicted" can arrive just as the client moves to the new cluster. To provoke that answer, the mock
	// accepts a pin for both clusters.
	for _, pin := range []string{"", ours + ours} {
		m := newMock(t)
		m.always(of(ours))
		client := connect(t, Config{URL: m.URL, ClusterID: pin, TTL: time.Hour})
		suspend := suspender(client)
		entry := register(t, client, "k", "v")
		first, old := nextPut(t, m), sessionOf(t, client, "k")
		m.always(of(theirs))
		if pin != "" {
			m.will(renewPath, with("Palisade-Cluster", theirs, isEvicted))
		}
		go renewNow(old)
		until(func() bool { suspend(restoreTime); return old.ctx.Err() != nil })
		equal(t, context.Cause(old.ctx), errRestored)
		again := nextPut(t, m)
		equal(t, again.Session == first.Session, false)
		equal(t, again, sentPut{Session: again.Session, Value: "v", Registration: first.Registration, Ticket: 1})
		check(t, entry.Delete(background))
	}
}
