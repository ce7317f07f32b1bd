package palisade

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const grantingID = "0123456789abcdef"

// granting returns a proxy that grants every key with a new epoch, and a client of that proxy.
func granting(t *testing.T, config Config) (*mock, *Client) {
	m := newMock(t)
	var epoch atomic.Int64
	m.always(with("Palisade-Cluster", grantingID, func(w http.ResponseWriter, r *http.Request) {
		if path := r.URL.Path; path != acquirePath && path != campaignPath && path != oncePath {
			usual(w, r)
			return
		}
		var asked object
		_ = json.NewDecoder(r.Body).Decode(&asked)
		answer := object{"state": "granted", "ticket": asked["ticket"], "key": asked["key"], "epoch": "1", "barrier": "1"}
		if asked["of"] != nil {
			answer["key"], answer["place"] = "k#0", 0
		}
		answer["fence"], answer["signature"] = fmt.Sprintf("%s@%d/1", answer["key"], epoch.Add(1)), "signed"
		_ = json.NewEncoder(w).Encode(answer)
	}))
	config.URL = m.URL
	return m, connect(t, config)
}

// A fencedCall is a call that yields a fence, with the fences of its first grant.
type fencedCall struct {
	fences []string
	call   func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error
}

func fencedLock(fence string, options LockOptions) fencedCall {
	return fencedCall{[]string{fence}, func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error {
		options.Resource, options.FenceAt = "r", at
		return c.WithLock(ctx, "k", options, func(_ context.Context, l *Lock) error { work(l.Grant); return nil })
	}}
}

var fencedCalls = map[string]fencedCall{
	"lock":       fencedLock("k@1/1", LockOptions{}),
	"shared":     fencedLock("k@1/1", LockOptions{Shared: true}),
	"quarantine": fencedLock("k@1/1", LockOptions{Quarantine: true}),
	"pool":       fencedLock("k#0@1/1", LockOptions{Of: 2}),
	"handle": {[]string{"k@1/1"}, func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error {
		l, err := c.TryLock(ctx, "k", LockOptions{Resource: "r", FenceAt: at})
		if l != nil {
			work(l.Grant)
		}
		return err
	}},
	"set": {[]string{"a@1/1", "b@2/1"}, func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error {
		ls, err := c.LockAll(ctx, LockSet{Resources: map[string]string{"b": "rb", "a": "ra"}, FenceAt: at})
		if ls != nil {
			work(ls.ByKey["b"].Grant)
		}
		return err
	}},
	"election": {[]string{"k@1/1"}, func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error {
		l, err := c.CampaignWith(ctx, "k", "", CampaignOptions{FenceAt: at})
		if l != nil {
			work(l.Grant)
		}
		return err
	}},
	"job": {[]string{"k@1/1"}, func(ctx context.Context, c *Client, at FenceTarget, work func(*Grant)) error {
		job := Job{Key: "k", Slot: "v1", Tries: 1, FenceAt: at}
		_, err := c.Once(ctx, job, func(_ context.Context, r *Run) error { work(r.Grant); return nil })
		return err
	}},
}

func forEachFencedCall(t *testing.T, test func(*testing.T, *mock, *Client, fencedCall)) {
	for name, f := range fencedCalls {
		t.Run(name, func(t *testing.T) {
			m, c := granting(t, Config{})
			test(t, m, c, f)
		})
	}
}

// awaitFreed also checks that a job is recorded as stopped.
func (f fencedCall) awaitFreed(t *testing.T, m *mock) {
	for range f.fences {
		select {
		case <-m.got("/v1/release"):
		case result := <-m.got("/v1/jobs/finish"):
			has(t, result, `"status":1`)
			has(t, result, `"stopped":true`)
		}
	}
}

func noWork(*Grant) { panic("the work has run") }

func failingWith(err error) FenceTarget {
	return TakeOverFunc(func(context.Context, string, string) error { return err })
}

// hangingAfter calls begin, and waits until it is told to stop.
func hangingAfter(begin func()) FenceTarget {
	return TakeOverFunc(func(ctx context.Context, _, _ string) error {
		begin()
		<-ctx.Done()
		return ctx.Err()
	})
}

func takeoverErrorIn(t *testing.T, err error) (failed *TakeoverError) {
	t.Helper()
	if !errors.As(err, &failed) {
		t.Fatalf("got %v, want a failed takeover", err)
	}
	return failed
}

// A pgError has the shape of the errors of pgx and pq.
type pgError struct{ Code, Hint string }

func (e *pgError) Error() string    { return "state " + e.Code }
func (e *pgError) SQLState() string { return e.Code }

// A fakeDatabase keeps its statements, one a line.
type fakeDatabase struct{ seen string }

func (d *fakeDatabase) PingContext(context.Context) error { return nil }

func (d *fakeDatabase) ExecContext(_ context.Context, query string, values ...any) (sql.Result, error) {
	d.seen += fmt.Sprintf("%s %q\n", query, values)
	return nil, nil
}

func TestTheTakeoverEndsBeforeTheWorkBegins(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, _ *mock, c *Client, f fencedCall) {
		steps := ""
		at := TakeOverFunc(func(_ context.Context, fence, cluster string) error {
			steps += fence + " " + cluster + ", "
			return nil
		})
		check(t, f.call(background, c, at, func(g *Grant) { steps += "work " + g.Cluster }))
		equal(t, steps, strings.Join(f.fences, " "+grantingID+", ")+" "+grantingID+", work "+grantingID)
	})
}

func TestAFailedTakeoverFreesTheKeyAndRunsNoWork(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, m *mock, c *Client, f fencedCall) {
		cause := &pgError{"PF409", "run palisade_adopt"}
		err := f.call(background, c, failingWith(cause), noWork)
		is(t, err, cause)
		says(t, takeoverErrorIn(t, err), "state PF409; hint: run palisade_adopt")
		f.awaitFreed(t, m)
	})
}

func TestAFailedTakeoverUsesNoAttempt(t *testing.T) {
	client, key := cluster(t)
	cause := errors.New("down")
	job := Job{Key: key, Slot: "v1", Tries: 1, FenceAt: failingWith(cause)}
	succeed := func(context.Context, *Run) error { return nil }
	ran, err := client.Once(background, job, succeed)
	is(t, takeoverErrorIn(t, err), cause)
	equal(t, ran, false)

	job.FenceAt = failingWith(nil)
	ran, err = client.Once(background, job, succeed)
	check(t, err)
	equal(t, ran, true)
}

func TestAPanicInTheTakeoverFreesTheKey(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, m *mock, c *Client, f fencedCall) {
		defer func() {
			equal(t, recover(), any("broken"))
			f.awaitFreed(t, m)
		}()
		_ = f.call(background, c, hangingAfter(func() { panic("broken") }), noWork)
	})
}

func TestCancelingATakeoverFreesTheKey(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, m *mock, c *Client, f fencedCall) {
		ctx, cancel := context.WithCancel(background)
		defer cancel()
		is(t, f.call(ctx, c, hangingAfter(cancel), noWork), context.Canceled)
		f.awaitFreed(t, m)
	})
}

func TestACloseEndsATakeoverAndFreesTheKey(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, m *mock, c *Client, f fencedCall) {
		is(t, f.call(background, c, hangingAfter(func() { go c.Close() }), noWork), ErrClosed)
		f.awaitFreed(t, m)
	})
}

func TestATargetThatNamesNoResourceIsRefusedBeforeAnyRequest(t *testing.T) {
	forEachFencedCall(t, func(t *testing.T, m *mock, c *Client, f fencedCall) {
		for _, at := range []FenceTarget{
			Gate("postgres://me:secret@db/x"), Gate("gate:8080"), Gate("http://"), Gate(""), Postgres(nil),
			MySQL((*sql.DB)(nil)), TakeOverFunc(nil), FenceTargets{nil}, FenceTargets{Gate("")},
		} {
			err := f.call(background, c, at, noWork)
			says(t, err, "Fence")
			equal(t, strings.Contains(err.Error(), "secret"), false)
		}
		equal(t, len(m.got(openPath)), 0)
	})
}

func TestALossDuringTheTakeoverIsReportedAsALoss(t *testing.T) {
	m, c := granting(t, Config{})
	m.will("/v1/release", respond(200, `{"outcome":"forced"}`))
	_, err := c.Lock(background, "a", LockOptions{Resource: "r", FenceAt: failingWith(errors.New("superseded"))})
	is(t, err, ErrLost)
	hanging := hangingAfter(func() {})
	_, err = c.Lock(background, "b", LockOptions{Resource: "r", MaxHold: time.Millisecond, FenceAt: hanging})
	is(t, err, ErrLost)
}

func TestAGrantNamesItsClusterUnderAPinOf32Digits(t *testing.T) {
	_, c := granting(t, Config{ClusterID: strings.Repeat("f", 32)})
	equal(t, lock(t, c, "k").Cluster, grantingID)
}

func TestEachDatabaseGetsItsOwnStatement(t *testing.T) {
	_, c := granting(t, Config{})
	db := &fakeDatabase{}
	all := FenceTargets{Postgres(db), MySQL(db), SQLite(db)}
	_, err := c.Lock(background, "k", LockOptions{Resource: "r", FenceAt: all})
	check(t, err)
	equal(t, db.seen, `CALL palisade_take_over($1, $2) ["k@1/1" "0123456789abcdef"]
CALL palisade_take_over(?) ["k@1/1 0123456789abcdef"]
INSERT INTO palisade_take_over VALUES (?, ?) ["k@1/1" "0123456789abcdef"]
`)
}

func TestAGrantTakesOverOnceAtEachDatabase(t *testing.T) {
	m, c := granting(t, Config{})
	first, second := &fakeDatabase{}, &fakeDatabase{}
	enter := func(ctx context.Context, at FenceTarget) (*Lock, error) {
		return c.Lock(ctx, "k", LockOptions{Resource: "r", Reentrant: true, FenceAt: at})
	}
	outer, err := enter(background, Postgres(first))
	check(t, err)
	for _, at := range []FenceTarget{Postgres(first), Postgres(second), FenceTargets{Postgres(second), Postgres(first)}} {
		inner, err := enter(outer.Context(), at)
		check(t, err)
		check(t, inner.Unlock(background))
	}
	equal(t, strings.Count(first.seen, "\n"), 1)
	equal(t, second.seen, first.seen)

	_, err = enter(outer.Context(), failingWith(io.EOF))
	is(t, err, io.EOF)
	check(t, outer.Err())
	check(t, outer.Unlock(background))
	<-m.got("/v1/release")
	_, err = enter(background, Postgres(first))
	check(t, err)
	has(t, first.seen, "k@2/1")
}

func TestACandidateCampaignsAgainAfterAnOutageButNotAfterARefusal(t *testing.T) {
	log, logger := newJournal()
	m, c := granting(t, Config{Logger: logger})
	refusal := &pgError{Code: "PF409"}
	results, terms := []error{&pgError{Code: "57P03"}, nil, refusal}, ""
	is(t, c.Lead(background, Candidate{
		Key:       "k",
		OnElected: func(_ context.Context, l *Leadership) error { terms += l.Fence; return nil },
		FenceAt: TakeOverFunc(func(context.Context, string, string) (err error) {
			err, results = results[0], results[1:]
			return err
		}),
	}), refusal)
	equal(t, terms, "k@2/1")
	equal(t, len(m.got("/v1/release")), 3)
	has(t, log.await("retrying"), "57P03")
}

func TestOnlyAnOutageOrASupersededFenceIsWorthARetry(t *testing.T) {
	_, c := granting(t, Config{})
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	for cause, mayRetry := range map[error]bool{
		&pgError{Code: "PF412"}: true, &pgError{Code: "53300"}: true, refused: true, driver.ErrBadConn: true,
		errors.New("database is locked"): true, errors.New("Error 1205 (HY000): Lock wait timeout exceeded"): true,
		&pgError{Code: "42883"}: false, errors.Join(refused, &pgError{Code: "28P01"}): false, sql.ErrConnDone: false,
	} {
		_, err := c.Lock(background, "k", LockOptions{Resource: "r", FenceAt: failingWith(cause)})
		if takeoverErrorIn(t, err).MayRetry != mayRetry {
			t.Errorf("MayRetry is not %v for %v", mayRetry, cause)
		}
	}
}

func TestATakeoverInAnUnpreparedDatabaseNamesTheMigration(t *testing.T) {
	_, c := granting(t, Config{})
	for _, text := range []string{"PROCEDURE db.palisade_take_over does not exist", "no such table: palisade_take_over"} {
		_, err := c.Lock(background, "k", LockOptions{Resource: "r", FenceAt: failingWith(errors.New(text))})
		says(t, err, "hint: apply the migration")
	}
}

func lockAtGate(c *Client, url string) error {
	return fencedCalls["lock"].call(background, c, Gate(url), func(*Grant) {})
}

func TestAGateGetsTheGrantButNotTheToken(t *testing.T) {
	_, c := granting(t, Config{Token: "secret"})
	gate, seen := newMock(t), make(chan *http.Request, 1)
	gate.always(func(_ http.ResponseWriter, r *http.Request) { seen <- r })
	check(t, lockAtGate(c, gate.URL+"/a%20b?c"))
	r := <-seen
	equal(t, r.Method+" "+r.RequestURI, "OPTIONS /a%20b?c")
	for name, value := range map[string]string{"Fence": "k@1/1", "Cluster": grantingID, "Signature": "signed"} {
		equal(t, r.Header.Get("Palisade-"+name), value)
	}
	equal(t, strings.Contains(fmt.Sprint(r.Header), "secret"), false)
}

func TestATakeoverFailsOnlyIfTheGateHasRefusedItOrMayNotHaveSeenIt(t *testing.T) {
	_, c := granting(t, Config{})
	gate := newMock(t)
	try := func(answer http.HandlerFunc) error {
		gate.always(with("Location", "/", answer))
		err := lockAtGate(c, gate.URL)
		<-gate.got("/")
		equal(t, len(gate.got("/")), 0)
		return err
	}
	fails := func(answer http.HandlerFunc, words string, mayRetry bool) {
		t.Helper()
		failed := takeoverErrorIn(t, try(answer))
		says(t, failed, words)
		equal(t, failed.MayRetry, mayRetry)
	}
	body := func(code string) string { return fmt.Sprintf(`{"error":%q,"message":"the gate's words"}`, code) }

	for _, status := range []int{200, 204, 400, 401, 403, 404, 405, 500, 501} {
		for _, text := range []string{"", "<html>", "null", body("not_found")} {
			check(t, try(respond(status, text)))
		}
	}
	check(t, try(respond(200, body("superseded"))))
	check(t, try(func(w http.ResponseWriter, r *http.Request) {
		respond(404, strings.Repeat("endless", 20_000))(w, r)
		silence(w, r)
	}))

	for _, code := range strings.Fields(
		"superseded other_cluster bad_cluster bad_fence bad_signature bad_path unsigned unverified wrong_key") {
		fails(respond(409, body(code)), "the gate's words", code == "superseded")
	}
	for _, status := range []int{301, 307, 502, 503, 504} {
		fails(respond(status, ""), fmt.Sprint("status ", status), status > 500)
	}
	fails(respond(400, "this gate requires TLS\n"), "use https", false)
	fails(hangUp, "EOF", true)
	fails(with("Content-Length", "99", respond(412, "{")), "EOF", true)
}

func TestAGatesCertificateIsVerifiedWithTheClientsCAFile(t *testing.T) {
	gate := httptest.NewTLSServer(respond(204, ""))
	defer gate.Close()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: gate.Certificate().Raw})
	_, trusting := granting(t, Config{Authorities: writeFile(t, string(certificate))})
	check(t, lockAtGate(trusting, gate.URL))
	_, other := granting(t, Config{})
	failed := takeoverErrorIn(t, lockAtGate(other, gate.URL))
	says(t, failed, "certificate")
	equal(t, failed.MayRetry, false)
}
