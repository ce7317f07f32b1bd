package palisade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"
)

func isQueued(w http.ResponseWriter, r *http.Request) {
	var asked object
	_ = json.NewDecoder(r.Body).Decode(&asked)
	respond(202, fmt.Sprintf(`{"state":"queued","ticket":%v,"holder":{"owner":"first"},"of":3}`, asked["ticket"]))(w, r)
}

var askAgain = respond(200, `{"granted":[],"ask_again":[1]}`)

func inQueueFor(s *session, key string) int {
	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()
	if l := s.queues.byKey[key]; l != nil {
		return l.callers.Len()
	}
	return 0
}

type outcome struct {
	*Lock
	err error
}

func waitFor(ctx context.Context, client *Client, key string, options LockOptions) <-chan outcome {
	ended := make(chan outcome, 1)
	go func() {
		held, err := client.Lock(ctx, key, options)
		ended <- outcome{held, err}
	}()
	return ended
}

func TestOneWaitNamesAllQueuedClaimsAndOutlastsACaller(t *testing.T) {
	m, grant := newMock(t), make(chan struct{})
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	granted := func(ticket int, key string) string {
		const form = `{"ask_again":[],"granted":[{"state":"granted","ticket":%d,"key":%q,"fence":"f","epoch":"1"}]}`
		return fmt.Sprintf(form, ticket, key)
	}
	m.will(acquirePath, isQueued, isQueued)
	m.will(waitPath, silence, after(grant, respond(200, granted(7, "pool#1"))), respond(200, granted(2, "other#1")),
		respond(200, granted(2, "pool#2")))
	ctx, cancel := context.WithCancel(background)
	leaver := waitFor(ctx, client, "k", fenced)
	has(t, <-m.got(waitPath), `"tickets":[1]`)
	stayer := waitFor(background, client, "pool", LockOptions{Advisory: true, Of: 5})
	has(t, <-m.got(waitPath), `"tickets":[1,2]`)
	cancel()
	is(t, (<-leaver).err, context.Canceled)
	has(t, <-m.got(releasePath), `"ticket":1`)
	close(grant)
	got := <-stayer
	check(t, got.err)
	equal(t, fmt.Sprint(got.Key, got.Place, got.PoolSize), "pool2 3")
	equal(t, len(m.got(acquirePath)), 2)
}

func TestAThirdWaitClosesTheOldest(t *testing.T) {
	m, closed := newMock(t), make(chan struct{})
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	m.will(acquirePath, isQueued, isQueued, isQueued)
	m.will(waitPath, func(w http.ResponseWriter, r *http.Request) { silence(w, r); close(closed) }, silence, silence)
	for _, key := range []string{"a", "b", "c"} {
		waitFor(background, client, key, fenced)
		<-m.got(waitPath)
	}
	<-closed
}

func TestAClaimAsksAgainIfTheWaitSaysSo(t *testing.T) {
	m := newMock(t)
	m.will(acquirePath, isQueued)
	m.will(waitPath, askAgain)
	lock(t, connect(t, Config{URL: m.URL, TTL: time.Hour}), "k")
	has(t, <-m.got(acquirePath), `"ticket":1,"wait_ms":1000}`)
	has(t, <-m.got(acquirePath), `"ticket":1,"wait_ms":1}`)
	equal(t, len(m.got(waitPath)), 1)
}

func TestARefusedWaitIsRetriedAndNamesItsPath(t *testing.T) {
	for _, answer := range gatewayRefusals {
		m := newMock(t)
		log, logger := newJournal()
		m.will(acquirePath, isQueued)
		m.will(waitPath, answer, askAgain)
		lock(t, connect(t, Config{URL: m.URL, Logger: logger}), "k")
		has(t, log.await("WARN"), "(for "+waitPath+")")
		equal(t, len(m.got(waitPath)), 2)
	}
	m := newMock(t)
	m.will(acquirePath, isQueued)
	m.will(waitPath, problem(404, "no_route", ""), problem(404, "no_route", ""))
	_, err := connect(t, Config{URL: m.URL}).Lock(background, "k", fenced)
	says(t, err, waitPath)
}

func TestQueuedCallersGoOnInANewSession(t *testing.T) {
	m, expire := newMock(t), make(chan struct{})
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	s := lock(t, client, "held").session
	m.will(acquirePath, isQueued, isQueued)
	m.will(waitPath, after(expire, problem(410, "session_ended", "")), silence)
	var all []<-chan outcome
	for range claimsMax {
		all = append(all, waitFor(background, client, "k", fenced))
		<-m.got(waitPath)
	}
	all = append(all, waitFor(background, client, "k", fenced))
	until(func() bool { return inQueueFor(s, "k") == 1 })
	close(expire)
	for _, ended := range all {
		check(t, (<-ended).err)
	}
	equal(t, len(m.got(openPath)), 2)
}

func TestOnlyAFewCallersOfAKeyAreAdmittedExceptForReaders(t *testing.T) {
	for want, kind := range map[int]turn{
		claimsMax: {}, poolClaimsMax: {isShared: true}, 100: {isShared: true, isReader: true},
	} {
		qs, turns := localQueues{byKey: map[string]*localQueue{}}, slices.Repeat([]turn{kind}, 100)
		for n := range turns {
			qs.join(&turns[n], "k", true)
		}
		equal(t, qs.byKey["k"].waiting, want)
		qs.hold(&turns[0], Holder{})
		equal(t, qs.byKey["k"].waiting, min(want, len(turns)-1))
		for n := range turns {
			qs.leave(&turns[n])
		}
		equal(t, len(qs.byKey), 0)
	}
}

func TestARefusedWaitFailsItsCallers(t *testing.T) {
	m := newMock(t)
	m.will(acquirePath, isQueued)
	m.will(waitPath, problem(400, "bad_request", `,"field":"tickets"`))
	_, err := connect(t, Config{URL: m.URL}).Lock(background, "k", fenced)
	says(t, err, "bad_request")
	has(t, <-m.got(releasePath), `"ticket":1`)
}

func TestCallersOfOneKeyAreServedInOrderAndLeaveNothingBehind(t *testing.T) {
	client, key := cluster(t)
	held := lock(t, client, key)
	s := held.session
	var ordered, leavers []<-chan outcome
	for n := range 6 {
		ordered = append(ordered, waitFor(background, client, key, fenced))
		awaitWaiters(t, client, key, min(n+1, claimsMax))
		until(func() bool { return inQueueFor(s, key) == max(n+1-claimsMax, 0) })
	}
	ctx, cancel := context.WithCancel(background)
	for range 5000 {
		leavers = append(leavers, waitFor(ctx, client, key, fenced))
	}
	until(func() bool { return inQueueFor(s, key) == 5004 })
	cancel()
	for _, ended := range leavers {
		is(t, (<-ended).err, context.Canceled)
	}
	for n, ended := range ordered {
		awaitWaiters(t, client, key, min(len(ordered)-n, claimsMax))
		check(t, held.Unlock(background))
		got := <-ended
		check(t, got.err)
		held = got.Lock
	}
	check(t, held.Unlock(background))
	equal(t, s.tickets.Load(), 7)
	equal(t, len(s.queues.byKey)+len(s.claims), 0)
}

func TestATimeoutNamesThePresentHolder(t *testing.T) {
	for _, ahead := range []int{0, claimsMax} {
		m := newMock(t)
		m.always(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case waitPath:
				silence(w, r)
			case acquirePath:
				problem(409, "held", `,"holder":{"owner":"second"}`)(w, r)
			default:
				usual(w, r)
			}
		})
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		m.will(acquirePath, isQueued)
		for n := range ahead {
			if n > 0 {
				m.will(acquirePath, isQueued)
			}
			waitFor(background, client, "k", fenced)
			<-m.got(waitPath)
		}
		// On a slow machine the deadline passes before the answer.
		var busy *BusyError
		for wait := 100 * time.Millisecond; busy == nil || busy.Holder.Owner != "second"; wait *= 2 {
			ctx, cancel := context.WithTimeout(background, wait)
			errors.As((<-waitFor(ctx, client, "k", fenced)).err, &busy)
			cancel()
			if ahead == 0 {
				m.will(acquirePath, isQueued)
			}
		}
	}
}

func TestALateCallerIsAdmittedOnlyAfterTheOthers(t *testing.T) {
	qs := localQueues{byKey: map[string]*localQueue{}}
	first, second, late, patient := &turn{}, &turn{}, &turn{deadline: time.Now()}, &turn{}
	for _, each := range []*turn{first, second, late, patient} {
		qs.join(each, "k", true)
	}
	late.since = late.since.Add(-time.Second)
	qs.leave(first)
	qs.leave(second)
	equal(t, fmt.Sprint(late.stage, patient.stage), fmt.Sprint(passedOver, waiting))
	qs.leave(patient)
	equal(t, late.stage, waiting)
	qs.leave(late)
	equal(t, len(qs.byKey), 0)
}

func TestADeadlineOnAKeyThatIsKnownToBeHeldIsBusy(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	lock(t, client, "k")
	m.always(silence)
	var err error
	// On a slow machine the deadline passes before the request is sent.
	for len(m.got(acquirePath)) < 2 {
		ctx, cancel := context.WithTimeout(background, 2*silenceMin)
		_, err = client.Lock(ctx, "k", fenced)
		cancel()
	}
	is(t, err, ErrBusy, context.DeadlineExceeded)
	isNot(t, err, ErrUnavailable)
}
