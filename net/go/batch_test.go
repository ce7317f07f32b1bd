package palisade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const getPath = "/v1/keys/get"

// batch answers each call as the mock would answer it alone.
func (m *mock) batch(w http.ResponseWriter, r *http.Request) {
	var asked struct {
		Calls []struct {
			Path string
			Body json.RawMessage
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&asked)
	var answers []object
	for _, call := range asked.Calls {
		got := httptest.NewRecorder()
		m.ServeHTTP(got, httptest.NewRequest("POST", call.Path, bytes.NewReader(call.Body)).WithContext(r.Context()))
		answers = append(answers, object{"status": got.Code, "body": json.RawMessage(got.Body.Bytes())})
	}
	_ = json.NewEncoder(w).Encode(object{"answers": answers})
}

// A jam is a client whose two places are taken, so that its calls gather until one place is opened.
type jam struct {
	*mock
	client  *Client
	held    *Lock
	open    func()
	patient context.Context // With a deadline, so that the client sets none.
}

func newJam(t *testing.T) *jam {
	m, gate := newMock(t), make(chan struct{})
	j := &jam{mock: m, client: connect(t, Config{URL: m.URL, TTL: time.Hour}), open: func() { close(gate) }}
	j.client.proxies.now = func() time.Duration { return time.Hour } // No attempt becomes overdue.
	patient, cancel := context.WithTimeout(background, time.Hour)
	t.Cleanup(cancel)
	j.patient, j.held = patient, lock(t, j.client, "held")
	<-m.got(acquirePath)
	m.will(getPath, after(gate, usual), silence)
	for range flightsMax {
		go j.client.Get(patient, "k")
		<-m.got(getPath)
	}
	return j
}

// gather makes a call, and returns when it waits for a place.
func (j *jam) gather(call func() error) <-chan error {
	l := j.held.session.lane
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.releases) + len(l.others)
	}
	before, ended := count(), make(chan error, 1)
	go func() { ended <- call() }()
	until(func() bool { return count() > before })
	return ended
}

func (j *jam) try(ctx context.Context, key string) <-chan error {
	return j.gather(func() error { _, err := j.client.TryLock(ctx, key, fenced); return err })
}

func (j *jam) tryMany(count int) (all []<-chan error) {
	for n := range count {
		all = append(all, j.try(j.patient, fmt.Sprint("k", n)))
	}
	return all
}

func succeed(t *testing.T, all ...<-chan error) {
	t.Helper()
	for _, ended := range all {
		check(t, <-ended)
	}
}

func TestGatheredCallsShareABatchWithReleasesFirst(t *testing.T) {
	j := newJam(t)
	all := append(j.tryMany(batchCallsMax+1), j.gather(func() error { return j.held.Unlock(background) }))
	j.open()
	succeed(t, all...)
	first := <-j.got(batchPath)
	has(t, first, `{"calls":[{"path":"/v1/release"`)
	equal(t, strings.Count(first, `"path"`), batchCallsMax)
	equal(t, strings.Count(<-j.got(batchPath), `"path"`), 2)
}

// answerBatchWithSleeper has a batch answered, one of whose callers gets no CPU time until resume is called.
func (j *jam) answerBatchWithSleeper(t *testing.T, resumeTime time.Duration) (resume func()) {
	all, l := j.tryMany(2), j.held.session.lane
	l.mu.Lock()
	l.resumeTime = resumeTime
	sleepers := &l.others[0].sleepers
	l.mu.Unlock()
	sleepers.RLock()
	resume = sync.OnceFunc(sleepers.RUnlock)
	t.Cleanup(resume)
	j.open()
	succeed(t, all...)
	<-j.got(batchPath)
	return resume
}

func TestCallsMadeWhileTheCallersOfABatchResumeShareTheNextBatch(t *testing.T) {
	j := newJam(t)
	resume := j.answerBatchWithSleeper(t, time.Hour)
	all := j.tryMany(3)
	resume()
	succeed(t, all...)
	equal(t, strings.Count(<-j.got(batchPath), `"path"`), 3)
}

func TestACallerThatDoesNotResumeHoldsUpNoOtherCall(t *testing.T) {
	j := newJam(t)
	j.answerBatchWithSleeper(t, resumeTime)
	_, err := j.client.TryLock(j.patient, "next", fenced)
	check(t, err)
}

func TestEachCallOfABatchHasItsOwnOutcome(t *testing.T) {
	j := newJam(t)
	j.will(acquirePath, usual, problem(409, "held", `,"holder":{"owner":"rival"}`), problem(503, "unavailable", ""))
	all := j.tryMany(3)
	j.open()
	succeed(t, all[0], all[2])
	says(t, <-all[1], "held by rival")
	equal(t, len(j.got(batchPath)), 1)
}

func TestStatus410InABatchEndsTheSession(t *testing.T) {
	j := newJam(t)
	j.will(acquirePath, usual, problem(410, "session_ended", ""))
	j.tryMany(2)
	j.open()
	<-j.held.Context().Done()
	is(t, j.held.Err(), ErrLost)
}

func TestABatchIsRetriedUnlessAllOfItsAnswerIsReal(t *testing.T) {
	grant := func(ticket int, key string) string {
		return fmt.Sprintf(`{"status":200,"body":{"state":"granted","ticket":%d,"key":%q,"fence":"no","epoch":"1"}}`,
			ticket, key)
	}
	answers := func(each ...string) http.HandlerFunc {
		return respond(200, `{"answers":[`+strings.Join(each, ",")+`]}`)
	}
	for _, answer := range []http.HandlerFunc{
		answers(grant(2, "k0")),
		answers(grant(2, "k0"), grant(3, "k1"), grant(4, "k2")),
		answers(grant(3, "k1"), grant(2, "k0")),
		answers(grant(2, "k0"), `{"status":410,"body":{}}`),
	} {
		j := newJam(t)
		j.will(batchPath, answer)
		all := j.tryMany(2)
		j.open()
		succeed(t, all...)
		equal(t, <-j.got(batchPath), <-j.got(batchPath))
		check(t, j.held.Err())
	}
}

func TestACallerThatLeavesABatchIsLeftOutOfTheRetryAndReleased(t *testing.T) {
	j, fail := newJam(t), make(chan struct{})
	j.will(batchPath, after(fail, hangUp))
	ctx, cancel := context.WithCancel(background)
	leaver, stayers := j.try(ctx, "leaver"), j.tryMany(2)
	j.open()
	has(t, <-j.got(batchPath), "leaver")
	cancel()
	is(t, <-leaver, context.Canceled)
	close(fail)
	succeed(t, stayers...)
	has(t, <-j.got(releasePath), `"ticket":2`)
	equal(t, len(j.got(acquirePath)), 2)
}

func TestCallsThatPauseHoldUpNoRelease(t *testing.T) {
	j, tooMany := newJam(t), problem(429, "too_many_requests", `,"retry_after_ms":60000`)
	j.will(acquirePath, tooMany, tooMany)
	j.tryMany(2)
	j.open()
	<-j.got(batchPath)
	check(t, j.held.Unlock(background))
	equal(t, len(j.got(acquirePath)), 2)
}

var gatewayRefusals = []http.HandlerFunc{respond(403, "a page"), respond(404, ""), respond(405, "a page")}

func TestARefusedBatchIsRetriedAndNamesItsPath(t *testing.T) {
	for _, answer := range gatewayRefusals {
		j := newJam(t)
		log, logger := newJournal()
		j.client.proxies.logger = logger
		j.will(batchPath, answer)
		all := j.tryMany(2)
		j.open()
		succeed(t, all...)
		has(t, log.await("WARN"), "(for "+batchPath+")")
	}
	j := newJam(t)
	j.will(batchPath, problem(404, "not_found", ""))
	all := j.tryMany(2)
	j.open()
	says(t, <-all[0], batchPath)
}

func TestBatchesKeepToTheSizeThatIsAccepted(t *testing.T) {
	j := newJam(t)
	j.will(batchPath, respond(413, "a page"))
	all := j.tryMany(8)
	j.open()
	succeed(t, all...)
	refused := <-j.got(batchPath)
	equal(t, len(<-j.got(batchPath)) < len(refused), true)

	j = newJam(t)
	large := j.gather(func() error { return j.held.SetNote(background, strings.Repeat("x", batchBytesMax)) })
	all = append(j.tryMany(2), large)
	j.open()
	succeed(t, all...)
	equal(t, len(<-j.got(batchPath)) < batchBytesMax, true)
}

func TestAStaleReadNeedsNeitherALookupNorAPlaceInItsShard(t *testing.T) {
	j := newJam(t)
	j.client.forgetShards()
	<-j.got("/v1/keys/shard")
	ctx, cancel := context.WithTimeout(background, time.Minute)
	defer cancel()
	_, err := j.client.Read(Stale).Get(ctx, "k")
	is(t, err, ErrNotFound)
	equal(t, len(j.got("/v1/keys/shard")), 0)
}

func TestACallThatTimesOutBehindSilentFlightsMovesThemOn(t *testing.T) {
	silent, good := newMock(t), newMock(t)
	client := connect(t, Config{URL: silent.URL + "," + good.URL, TTL: time.Hour})
	var clock atomic.Int64 // No attempt becomes overdue.
	client.proxies.now = func() time.Duration { return time.Hour + time.Duration(clock.Load()) }
	held := []*Lock{lock(t, client, "a"), lock(t, client, "b")}
	silent.always(silence)
	for _, each := range held {
		go each.Unlock(background)
		<-silent.got(releasePath)
	}
	clock.Store(int64(silenceMin))
	// On a slow machine a deadline passes before the call, or before the answer.
	for wait := 10 * time.Millisecond; wait < time.Minute; wait *= 2 {
		ctx, cancel := context.WithTimeout(background, wait)
		_, err := client.TryLock(ctx, "k", fenced)
		if cancel(); err == nil {
			return
		}
	}
	t.Fatal("no call has got past the silent proxy")
}

func TestEachRequestForASlotGoesAloneAndNamesItsJob(t *testing.T) {
	longest := strings.Repeat("k", 512)
	named := map[string]string{
		"nightly": "nightly", "a/é +%\r\n": "a%2F%C3%A9%20+%25%0D%0A", longest: longest,
		"": "", "\xff": "", strings.Repeat("é", 257): "",
	}
	m, gate, sent := newMock(t), make(chan struct{}), make(chan [2]string, 100)
	m.always(after(gate, func(w http.ResponseWriter, r *http.Request) {
		sent <- [2]string{r.URL.Path, r.Header.Get("Palisade-Job")}
		problem(400, "bad_request", `,"field":"schedule"`)(w, r) // Without a field, the client would ask again.
	}))
	client, ended, missing := connect(t, Config{URL: m.URL}), make(chan error), map[[2]string]int{}
	client.proxies.now = func() time.Duration { return time.Hour } // No attempt becomes overdue.
	m.will("/v1/keys/shard", usual)
	slots, err := client.laneOf(background, "nightly", client.slotLanes, 1)
	check(t, err)
	for key, header := range named {
		missing[[2]string{"/v1/jobs/slot", header}]++
		go func() {
			job := Job{Key: key, Schedule: "@daily", Zone: "UTC"}
			_, err := client.Once(background, job, func(context.Context, *Run) error { return nil })
			ended <- err
		}()
	}
	until(func() bool {
		slots.mu.Lock()
		defer slots.mu.Unlock()
		return len(slots.others) == len(named)-flightsMax
	})
	close(gate)
	for range named {
		says(t, <-ended, "bad_request")
		request := <-sent
		if missing[request]--; missing[request] < 0 {
			t.Fatalf("unexpected request %q", request)
		}
	}
}
