package palisade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	slotPath  = "/v1/jobs/slot"
	shardPath = "/v1/keys/shard"
)

var (
	nightly = Job{Key: "k", Schedule: "0 4 * * *", Zone: "UTC"}
	away    = problem(503, "unavailable", "")
	// The next slot is due in ten minutes, which is before the wait and the lease end.
	namesSlot = respond(200, `{"slot":"s","zone":"Asia/Tokyo","next_in_ms":600000}`)
	behind    = respond(202, `{"state":"queued","ticket":1,"holder":{"session_id":"0-2","epoch":"1"}}`)
	returns   = func(context.Context, *Run) error { return nil }
)

// A jobScene is a client with little patience, whose clock the test moves, and a proxy that names the slot.
type jobScene struct {
	*mock
	client *Client
	log    journal
	pass   func(time.Duration)
}

func newJobScene(t *testing.T) jobScene {
	m := newMock(t)
	log, logger := newJournal()
	client := connect(t, Config{URL: m.URL, Logger: logger, TTL: time.Hour})
	client.proxies.routeTime = 10 * time.Millisecond
	s := jobScene{m, client, log, suspender(client)}
	s.answer(nil)
	t.Cleanup(func() { s.answer(nil) })
	return s
}

// answer gives one answer at all paths with these prefixes, and the usual answers elsewhere.
func (s jobScene) answer(given http.HandlerFunc, prefixes ...string) {
	s.always(func(w http.ResponseWriter, r *http.Request) {
		for _, prefix := range prefixes {
			if strings.HasPrefix(r.URL.Path, prefix) {
				given(w, r)
				return
			}
		}
		if r.URL.Path == slotPath {
			namesSlot(w, r)
		} else {
			usual(w, r)
		}
	})
}

// start calls Once in the background. The result is nil only if the work has run.
func (s jobScene) start(ctx context.Context, job Job) chan error {
	ended := make(chan error, 1)
	go func() {
		ran, err := s.client.Once(ctx, job, returns)
		if !ran && err == nil {
			err = errors.New("the slot was skipped")
		}
		ended <- err
	}()
	return ended
}

// queue returns when the cluster has queued a call behind a running job.
func (s jobScene) queue(job Job) chan error {
	s.will(oncePath, behind)
	s.will(waitPath, silence)
	ended := s.start(background, job)
	<-s.got(waitPath)
	return ended
}

func TestAClaimNamesItsScheduleOnlyIfTheProxyHasNamedAZone(t *testing.T) {
	for answer, fields := range map[string]string{
		`{"slot":"s"}`:                     `"slot":"s","tries":%d,"key"`,
		`{"slot":"s","zone":"Asia/Tokyo"}`: `"slot":"s","tries":%d,"schedule":"0 4 * * *","zone":"Asia/Tokyo","key"`,
	} {
		s, job := newJobScene(t), nightly
		s.will(slotPath, respond(200, answer))
		s.will(oncePath, away, respond(200, `{"state":"given_up","ticket":1,"run":{"tries":1,"ago_ms":5}}`))
		job.RetryAfter = time.Millisecond
		check(t, <-s.start(background, job))
		for _, tries := range []int{1, 1, 2} {
			has(t, <-s.got(oncePath), fmt.Sprintf(fields, tries))
		}
	}
}

func TestTheNoticeOfASlotIsLoggedBeforeTheCallReturns(t *testing.T) {
	s := newJobScene(t)
	s.will(slotPath, respond(200, `{"slot":"s","notice":"a late start"}`))
	s.will(oncePath, respond(200, `{"state":"done","ticket":1}`))
	says(t, <-s.start(background, nightly), "skipped")
	equal(t, len(s.log), 1)
	has(t, <-s.log, `level=WARN msg="palisade: a late start" key=k`)
}

func TestWhatIsNotAnOutageFailsAJobWithoutAWait(t *testing.T) {
	for _, path := range []string{slotPath, openPath, oncePath} {
		for _, refusal := range []http.HandlerFunc{
			problem(400, "bad_request", `,"cause":"other_schedule","detail":"the reason"`),
			problem(400, "bad_request", `,"cause":"slot_forgotten","detail":"the reason"`),
			problem(401, "unauthenticated", `,"detail":"the reason"`),
		} {
			s := newJobScene(t)
			s.answer(refusal, path)
			says(t, <-s.start(background, nightly), "the reason")
		}
	}
	s := newJobScene(t)
	s.answer(respond(404, ""), "/")
	says(t, <-s.start(background, nightly), "no URL serves")
}

func TestAJobOutlastsAnOutageAtAnyStepAndWarnsOnce(t *testing.T) {
	for _, job := range []Job{nightly, {Key: "k", Slot: "day"}} {
		for _, path := range []string{"/", slotPath, openPath, oncePath} {
			if path == slotPath && job.Schedule == "" {
				continue
			}
			s := newJobScene(t)
			s.answer(hangUp, path)
			ended := s.start(background, job)
			select {
			case err := <-ended:
				t.Fatal(path, err)
			case <-s.awaitWarning():
			}
			s.answer(nil)
			check(t, errors.Join(<-ended, s.client.Close()))
			for len(s.log) > 0 {
				equal(t, strings.Contains(<-s.log, "is waiting for"), false)
			}
		}
	}
}

func (s jobScene) awaitWarning() chan string {
	warned := make(chan string, 1)
	go func() { warned <- s.log.await(`level=WARN msg="palisade: the job is waiting for the cluster" key=k`) }()
	return warned
}

func TestEveryRequestForASlotHasTheTimeOfTheCall(t *testing.T) {
	s := newJobScene(t)
	s.will(slotPath, problem(503, "unavailable", `,"retry_after_ms":1000`))
	check(t, <-s.start(background, nightly))
	equal(t, <-s.got(slotPath), <-s.got(slotPath))
}

func TestASlotThatIsNamedAfterTheNextIsDueDoesNotRun(t *testing.T) {
	s := newJobScene(t)
	s.will(slotPath, func(w http.ResponseWriter, r *http.Request) {
		s.pass(10 * time.Minute)
		namesSlot(w, r)
	})
	is(t, <-s.start(background, nightly), ErrUnavailable)
	equal(t, len(s.got(oncePath)), 0)
}

func TestTheNextSlotEndsTheWaitForAnOutage(t *testing.T) {
	for _, path := range []string{openPath, oncePath, "queued", "lapsed"} {
		s := newJobScene(t)
		var ended chan error
		if strings.HasPrefix(path, "/") {
			s.answer(away, path)
			ended = s.start(background, nightly)
			<-s.got(path)
		} else {
			ended = s.queue(nightly)
			s.answer(away, "/")
		}
		if s.pass(20 * time.Minute); path == "lapsed" {
			s.pass(time.Hour)
		}
		err := <-ended
		is(t, err, ErrUnavailable)
		says(t, err, "next slot")
	}
}

func TestTheNextSlotDoesNotEndTheWaitBehindARunningJob(t *testing.T) {
	s, turn := newJobScene(t), make(chan struct{})
	s.will(waitPath, after(turn, respond(200, `{"granted":[],"ask_again":[1]}`)))
	ended := s.queue(nightly)
	s.pass(11 * time.Minute)
	// By the time that this job has warned, the first has been checked too.
	s.answer(away, slotPath)
	s.start(background, nightly)
	<-s.awaitWarning()
	close(turn)
	check(t, <-ended)
}

func TestAShortOutageAfterTheNextSlotDoesNotEndAWait(t *testing.T) {
	s := newJobScene(t)
	s.client.proxies.routeTime = answerTime
	ended := s.queue(nightly)
	s.will(openPath, away, away, away, away, away)
	s.pass(2 * time.Hour)
	check(t, <-ended)
}

func TestAWaitThatEndsInAnOutageIsNotBusy(t *testing.T) {
	s := newJobScene(t)
	s.will(oncePath, behind)
	s.will(waitPath, problem(410, "session_ended", ""))
	s.will(openPath, usual)
	s.answer(away, openPath)
	err := <-s.start(background, Job{Key: "k", Slot: "v1", Wait: time.Second})
	is(t, err, ErrUnavailable)
	equal(t, errors.Is(err, ErrBusy), false)
}

func TestAJobThatDoesNotWaitFailsInAnOutage(t *testing.T) {
	for _, path := range []string{"/", slotPath, openPath, oncePath} {
		s, job := newJobScene(t), nightly
		s.answer(away, path)
		job.NoWait = true
		is(t, <-s.start(background, job), ErrUnavailable)
	}
}

func TestACancelOrACloseEndsTheWaitForAnOutage(t *testing.T) {
	for _, path := range []string{shardPath, slotPath, openPath, oncePath} {
		s := newJobScene(t)
		s.client.proxies.routeTime = answerTime
		s.answer(silence, path)
		ctx, cancel := context.WithCancel(background)
		canceled, closed := s.start(ctx, nightly), s.start(background, nightly)
		<-s.got(path)
		cancel()
		is(t, <-canceled, context.Canceled)
		check(t, s.client.Close())
		is(t, <-closed, ErrClosed)
	}
}

func TestAShardThatIsDownHoldsUpNoSlotOfAnother(t *testing.T) {
	s := newJobScene(t)
	s.client.proxies.now = func() time.Duration { return time.Hour } // No attempt becomes overdue.
	s.client.shards["k"], s.client.shards["other"] = shard{0, 2}, shard{1, 2}
	for range flightsMax {
		s.will(slotPath, silence)
		s.start(background, nightly)
		<-s.got(slotPath)
	}
	s.will(slotPath, problem(403, "not_allowed", ""))
	is(t, <-s.start(background, Job{Key: "other", Schedule: "@daily", Zone: "UTC"}), ErrNotAllowed)
}

func TestAGrantThatAnOutageHasSwallowedUsesNoAttempt(t *testing.T) {
	rival, key := cluster(t)
	relay, isCut := &httputil.ReverseProxy{}, atomic.Bool{}
	target, err := url.Parse(rival.proxies.endpoints[0].String())
	check(t, err)
	relay.Rewrite = func(r *httputil.ProxyRequest) { r.SetURL(target) }
	relay.ErrorLog = log.New(io.Discard, "", 0)
	var pass func(time.Duration)
	relay.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == oncePath && !isCut.Swap(true) {
			pass(time.Hour)
			<-r.Request.Context().Done()
		}
		return nil
	}
	server := httptest.NewServer(relay)
	t.Cleanup(server.Close)
	client := connect(t, Config{URL: server.URL})
	pass = suspender(client)
	ran, err := client.Once(background, Job{Key: key, Slot: "v1", Tries: 1}, returns)
	check(t, err)
	equal(t, ran && isCut.Load(), true)
}

func TestAJobThatEndsItsGoroutineHasFailed(t *testing.T) {
	s := newJobScene(t)
	go func() {
		_, _ = s.client.Once(background, nightly, func(context.Context, *Run) error { runtime.Goexit(); return nil })
	}()
	has(t, <-s.got(finishPath), `"status":1`)
}

func TestAJobThatExitsWithZeroIsNotDone(t *testing.T) {
	const variable = "EXITING_JOB"
	client, key := cluster(t)
	if key := os.Getenv(variable); key != "" {
		_, err := connect(t, Config{TTL: 2 * time.Second}).Once(background, Job{Key: key, Slot: "v1"},
			func(context.Context, *Run) error { os.Exit(0); return nil })
		t.Fatal(err)
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"="+key)
	check(t, child.Run())
	ran, err := client.Once(background, Job{Key: key, Slot: "v1"}, returns)
	check(t, err)
	equal(t, ran, true)
}

func TestAJobThatReturnsNilAfterItsContextHasEndedIsNotDone(t *testing.T) {
	for _, c := range []struct {
		cause   error
		tries   uint16
		stopped bool
	}{{nil, 2, true}, {nil, 1, false}, {io.EOF, 2, true}, {ErrClosed, 2, true}} {
		s := newJobScene(t)
		ctx, cancel := context.WithCancelCause(background)
		ran, err := s.client.Once(ctx, Job{Key: "k", Slot: "v1", Tries: c.tries}, func(context.Context, *Run) error {
			cancel(c.cause)
			return nil
		})
		is(t, err, context.Canceled)
		equal(t, ran, true)
		has(t, <-s.got(finishPath), fmt.Sprintf(`"status":1,"stopped":%v`, c.stopped))
	}
}

// An expiring context reaches its deadline when it is canceled.
type expiring struct{ context.Context }

func (e expiring) Err() error {
	if e.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestAJobThatReturnsNilAfterItsDeadlineUsesAnAttempt(t *testing.T) {
	s := newJobScene(t)
	ctx, expire := context.WithCancel(background)
	_, err := s.client.Once(expiring{ctx}, nightly, func(context.Context, *Run) error { expire(); return nil })
	is(t, err, context.DeadlineExceeded)
	has(t, <-s.got(finishPath), `"status":1,"stopped":false`)
}

func TestACancelAfterAJobHasReturnedLeavesItDone(t *testing.T) {
	s := newJobScene(t)
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	s.will(finishPath, func(w http.ResponseWriter, r *http.Request) { cancel(); away(w, r) })
	check(t, <-s.start(ctx, nightly))
	for range 2 {
		has(t, <-s.got(finishPath), `"status":0`)
	}
}
