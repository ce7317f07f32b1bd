package palisade

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// named returns a client whose one URL has a name, which resolve looks up, and the port of the mock.
func named(t *testing.T, m *mock, resolve func() ([]string, error)) *Client {
	_, port, _ := net.SplitHostPort(m.Listener.Addr().String())
	client := connect(t, Config{URL: "proxies.invalid:" + port})
	client.proxies.resolve = func(context.Context, string) ([]string, error) { return resolve() }
	return client
}

func reads(t *testing.T, client *Client) {
	t.Helper()
	_, err := client.Get(background, "k")
	is(t, err, ErrNotFound)
}

func TestTheLastAddressesOfANameServeWhileDNSHangsOrFails(t *testing.T) {
	m, answers := newMock(t), make(chan error, 1)
	m.always(with("Connection", "close", usual))
	// Nothing listens at the first address.
	client := named(t, m, func() ([]string, error) {
		if err := <-answers; err != nil {
			return nil, err
		}
		return []string{"127.0.0.2", "127.0.0.1"}, nil
	})
	defer close(answers)
	answers <- nil
	reads(t, client)
	reads(t, client)
	answers <- errors.New("no server")
	reads(t, client)
}

func TestANameIsFollowedToItsNewAddress(t *testing.T) {
	var lookups atomic.Int64
	reads(t, named(t, newMock(t), func() ([]string, error) {
		if lookups.Add(1) == 1 {
			return []string{"127.0.0.2"}, nil
		}
		return []string{"127.0.0.1"}, nil
	}))
}

func TestAKeptConnectionThatTheServerHasClosedIsNoFailureOfTheRoute(t *testing.T) {
	first, second := newMock(t), newMock(t)
	client := connect(t, Config{URL: first.URL + "," + second.URL})
	reads(t, client)
	first.CloseClientConnections()
	reads(t, client)
	first.will("/v1/keys/get", with("Connection", "close", respond(408, "")))
	reads(t, client)
	equal(t, len(second.got("/v1/keys/get")), 0)
}

func TestAWriteThatIsSentAgainAfterAKeptConnectionHasClosedIsInDoubt(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	lock(t, client, "k")
	m.will(writePath, hangUp, problem(403, "not_allowed", ""))
	_, err := client.Set(background, "a", "x")
	is(t, err, ErrUnknownOutcome)
	equal(t, len(m.got(writePath)), 2)
}

func TestAConnectionIsKeptUntilItsRouteFails(t *testing.T) {
	m, from := newMock(t), make(chan string, 10)
	note := func(answer http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			from <- r.RemoteAddr
			answer(w, r)
		}
	}
	m.will("/v1/keys/get", note(usual), note(problem(503, "unavailable", "")), note(usual))
	client := connect(t, Config{URL: m.URL})
	reads(t, client)
	reads(t, client)
	kept := <-from
	equal(t, <-from, kept)
	equal(t, <-from == kept, false)
}

func TestTheRefusalOfOneProxyIsReportedOnlyIfAllRefuse(t *testing.T) {
	for code, status := range map[string]int{"unauthenticated": 401, "no_route": 404, "bad_request": 400} {
		first, second := newMock(t), newMock(t)
		first.always(problem(status, code, ""))
		client := connect(t, Config{URL: first.URL + "," + second.URL})
		reads(t, client)
		// The sound proxy has a bad moment.
		second.will("/v1/keys/get", problem(503, "unavailable", ""))
		reads(t, client)
		second.always(problem(status, code, ""))
		_, err := client.Get(background, "k")
		equal(t, refused(err, code) != nil, true)
	}
}

func TestRetryAfterIsSecondsOrADateAndHasALimit(t *testing.T) {
	date := func(in time.Duration) string { return time.Now().Add(in).UTC().Format(http.TimeFormat) }
	for value, want := range map[string]time.Duration{
		"5": 5 * time.Second, "soon": 0, "-1": 0, "99999999999999": restMax,
		date(time.Hour): restMax, date(-time.Hour): 0,
	} {
		equal(t, retryAfter(deferral{errNoAnswer, parseRetryAfter(value)}), want)
	}
}

func TestNoAnswerIsReadBeyondItsLimit(t *testing.T) {
	m := newMock(t)
	m.will("/v1/keys/shard",
		with("Filler", strings.Repeat("x", headerBytesMax), usual),
		respond(200, `{"shard":0,"shards":1}`+strings.Repeat(" ", answerBytesMax)))
	lock(t, connect(t, Config{URL: m.URL}), "k")
	equal(t, len(m.got("/v1/keys/shard")), 3)
}

func TestADeadlineThatHasPassedSaysNothingOfTheCluster(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL})
	held := lock(t, client, "k")
	expired, cancel := context.WithTimeout(background, 0)
	defer cancel()
	_, locking := client.Lock(expired, "k", fenced)
	_, reading := client.Get(expired, "k")
	for _, err := range []error{locking, reading, held.SetNote(expired, "n")} {
		equal(t, err, context.DeadlineExceeded)
	}
}

// renewer holds a lock, and lets the test decide when time passes and when each renewal is answered.
type renewer struct {
	held     *Lock
	clock    atomic.Int64
	attempts chan heldBack
}

type heldBack struct {
	answer chan struct{}
	closed <-chan struct{}
}

func newRenewer(t *testing.T) *renewer {
	m, r := newMock(t), &renewer{attempts: make(chan heldBack, 100)}
	for range cap(r.attempts) {
		m.will(renewPath, func(w http.ResponseWriter, request *http.Request) {
			attempt := heldBack{make(chan struct{}), request.Context().Done()}
			r.attempts <- attempt
			after(attempt.answer, usual)(w, request)
		})
	}
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	client.proxies.now = func() time.Duration { return time.Duration(r.clock.Load()) }
	r.held = lock(t, client, "k")
	return r
}

// at returns the attempt that is sent at this time.
func (r *renewer) at(minute time.Duration) heldBack {
	r.clock.Store(int64(minute * time.Minute))
	return <-r.attempts
}

func (r *renewer) awaitLeaseFrom(minute time.Duration) {
	until(func() bool {
		return r.held.Remaining() == (minute+60)*time.Minute-time.Second-time.Duration(r.clock.Load())
	})
}

func TestALateRenewalCountsAndClosesOnlyTheAttemptsBeforeIt(t *testing.T) {
	r := newRenewer(t)
	first, second, third := r.at(20), r.at(21), r.at(22)
	close(second.answer)
	r.awaitLeaseFrom(21)
	<-first.closed
	close(third.answer)
	r.awaitLeaseFrom(22)
}

func TestTheOldestAndTheNewestAttemptsStayOpen(t *testing.T) {
	r := newRenewer(t)
	var attempts []heldBack
	for minute := range time.Duration(attemptsMax + 1) {
		attempts = append(attempts, r.at(20+minute))
	}
	<-attempts[attemptsMax/2].closed
	close(attempts[0].answer)
	r.awaitLeaseFrom(20)
	close(attempts[attemptsMax].answer)
	r.awaitLeaseFrom(20 + attemptsMax)
}

func TestAWaitGoesOnInANewSession(t *testing.T) {
	m := newMock(t)
	m.will("/v1/locks/acquire", problem(410, "session_ended", ""), problem(409, "other_shard", ""))
	check(t, lock(t, connect(t, Config{URL: m.URL}), "k").Err())
	first, second := <-m.got(openPath), <-m.got(openPath)
	equal(t, first == second, false)
	equal(t, len(m.got("/v1/keys/shard")), 2)
}

func TestASessionInAnUnexpectedShardIsNotUsed(t *testing.T) {
	m := newMock(t)
	m.will("/v1/keys/shard", respond(200, `{"shard":1,"shards":2}`))
	lock(t, connect(t, Config{URL: m.URL}), "k")
	first, second := <-m.got(openPath), <-m.got(openPath)
	equal(t, first == second, false)
}

func TestTheResultOfAJobOutlastsItsCallerAndIsRecordedBeforeTheClose(t *testing.T) {
	m, returned := newMock(t), make(chan struct{})
	m.will("/v1/jobs/once", respond(200, `{"state":"granted","ticket":1,"key":"k","fence":"k@1/1","epoch":"1"}`))
	m.Config.SetKeepAlivesEnabled(false) // On a reused connection, the client would retry early.
	m.will("/v1/jobs/finish", after(returned, problem(503, "unavailable", "")))
	client := connect(t, Config{URL: m.URL})
	ctx, cancel := context.WithCancel(background)
	_, err := client.Once(ctx, Job{Key: "k", Slot: "v1"}, func(context.Context, *Run) error { cancel(); return nil })
	is(t, err, ErrUnavailable)
	close(returned)
	check(t, client.Close())
	equal(t, len(m.got("/v1/jobs/finish")) >= 2, true)
}

func TestTroubleIsLoggedOnlyForASessionThatIsInUse(t *testing.T) {
	m := newMock(t)
	log, logger := newJournal()
	client := connect(t, Config{URL: m.URL, Logger: logger, TTL: time.Hour})
	suspend := suspender(client)
	check(t, lock(t, client, "idle").Unlock(background))
	suspend(time.Hour)
	held := lock(t, client, "used")
	m.always(respond(502, ""))
	suspend(20 * time.Minute)
	has(t, <-log, `level=WARN msg="palisade: cannot renew the session, retrying" keys=[used]`)
	for range 4 {
		<-m.got(renewPath)
	}
	suspend(time.Hour)
	is(t, held.Err(), ErrLost)
	has(t, <-log, `level=WARN msg="palisade: lost the session and its keys" keys=[used]`)
}

func TestAFailoverIsLogged(t *testing.T) {
	first, second := newMock(t), newMock(t)
	log, logger := newJournal()
	first.always(hangUp)
	reads(t, connect(t, Config{URL: first.URL + "," + second.URL, Logger: logger}))
	has(t, <-log, `level=INFO msg="palisade: failed over" from=`+first.URL)
}

func TestEachOutageIsWarnedOfOnce(t *testing.T) {
	log, logger := newJournal()
	client := connect(t, Config{URL: newMock(t).URL + "," + newMock(t).URL, Logger: logger})
	ps, refusedDial := client.proxies, unsent{errNoAnswer}
	first, second := ps.endpoints[0].routes[0], ps.endpoints[1].routes[0]
	fail := func(why error, routes ...*route) {
		for _, r := range routes {
			newCall(request{}).note(ps, &attempt{route: r}, why)
		}
	}
	ps.now = func() time.Duration { return time.Hour }
	fail(&refusal{Problem: Problem{Code: "unavailable"}}, first, second) // An election.
	ps.answered(second)
	fail(refusedDial, first) // A failover.
	for range 2 {
		ps.answered(second)
		fail(refusedDial, first, second, first, second)
	}
	check(t, client.Close())
	warnings := 0
	for len(log) > 0 {
		warnings += strings.Count(<-log, "cannot reach the cluster")
	}
	equal(t, warnings, 2)
}

func TestAnOldFailureDoesNotExplainALoss(t *testing.T) {
	first, second := newMock(t), newMock(t)
	first.always(hangUp)
	client := connect(t, Config{URL: first.URL + "," + second.URL, TTL: time.Hour})
	suspend := suspender(client)
	held := lock(t, client, "k")
	suspend(time.Hour)
	says(t, held.Err(), "paused")
}
