package palisade

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestEveryQuestionSeesASuspendBeforeAnyTimerDoes(t *testing.T) {
	for name, isLost := range map[string]func(*Lock, context.Context) bool{
		"Err":       func(l *Lock, _ context.Context) bool { return errors.Is(l.Err(), ErrLost) },
		"Remaining": func(l *Lock, _ context.Context) bool { return l.Remaining() == 0 },
		"Unlock":    func(l *Lock, _ context.Context) bool { return errors.Is(l.Unlock(background), ErrLost) },
		"SetNote":   func(l *Lock, _ context.Context) bool { return errors.Is(l.SetNote(background, "n"), ErrLost) },
		"ctx.Err":   func(_ *Lock, ctx context.Context) bool { return ctx.Err() == context.Canceled },
		"Cause":     func(_ *Lock, ctx context.Context) bool { return errors.Is(context.Cause(ctx), ErrLost) },
		"ctx.Done": func(_ *Lock, ctx context.Context) bool {
			select {
			case <-ctx.Done():
				return true
			default:
				return false
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMock(t)
			client := connect(t, Config{URL: m.URL})
			suspend := suspender(client)
			held := lock(t, client, "k")
			ctx := held.Context()
			suspend(29 * time.Second)
			equal(t, isLost(held, ctx), true)

			check(t, lock(t, client, "k").Err())
			equal(t, len(m.got("/v1/sessions/open")), 2)
			if name == "Unlock" {
				<-m.got("/v1/release")
			}
			equal(t, len(m.got("/v1/sessions/close"))+len(m.got("/v1/release")), 0)
		})
	}
}

func TestADerivedContextEndsAfterASuspendWithoutAnyQuestion(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL, TTL: time.Hour})
	suspend := suspender(client)
	ctx, cancel := context.WithCancel(lock(t, client, "k").Context())
	defer cancel()
	suspend(time.Hour)
	<-ctx.Done()
	is(t, context.Cause(ctx), ErrLost)
}

func TestTheLeaseCountsFromTheSendingSide(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	suspend := suspender(client)
	slow := func(by time.Duration, answer http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			suspend(by)
			answer(w, r)
		}
	}
	m.will("/v1/sessions/open", slow(10*time.Minute, hangUp))
	m.will("/v1/sessions/renew", slow(25*time.Minute, usual), silence)
	held := lock(t, client, "k")
	equal(t, <-m.got("/v1/sessions/open"), <-m.got("/v1/sessions/open"))
	equal(t, held.Remaining() < 50*time.Minute, true)

	suspend(10 * time.Minute)
	<-m.got("/v1/sessions/renew")
	<-m.got("/v1/sessions/renew")
	equal(t, held.Remaining().Round(5*time.Minute), 35*time.Minute)
}

func TestAGrantIsNotBelievedIfItsLossCameFirst(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	suspend := suspender(client)
	released := make(chan struct{})
	m.will("/v1/sessions/renew", respond(200, `{"lost_tickets":[1]}`))
	m.will("/v1/release", func(http.ResponseWriter, *http.Request) { close(released) })
	m.will("/v1/locks/acquire", func(w http.ResponseWriter, r *http.Request) {
		suspend(20 * time.Minute)
		after(released, respond(200, `{"state":"granted","ticket":1,"key":"k","fence":"forced","epoch":"1"}`))(w, r)
	})
	equal(t, lock(t, client, "k").Fence, "k@1/1")
	has(t, <-m.got("/v1/release"), `"ticket":1`)
}

func TestAReleaseGoesOnUntilItIsAnswered(t *testing.T) {
	m := newMock(t)
	m.will("/v1/release", hangUp, problem(503, "unavailable", ""), problem(401, "unauthenticated", ""),
		respond(200, `{"outcome":"forced"}`))
	held := lock(t, connect(t, Config{URL: m.URL}), "k")
	is(t, held.Unlock(cancelled()), context.Canceled)
	for range 4 {
		has(t, <-m.got("/v1/release"), `"ticket":1`)
	}
	is(t, held.Unlock(background), ErrLost)
}

func TestAWriteThatWasGivenUpIsFinishedBeforeTheNext(t *testing.T) {
	m := newMock(t)
	ctx, cancel := context.WithCancel(background)
	released := make(chan struct{})
	m.will("/v1/notes/set", func(w http.ResponseWriter, r *http.Request) { cancel(); silence(w, r) },
		problem(409, "ticket_finished", `,"ticket":3,"outcome":"done"`),
		problem(409, "ticket_finished", `,"ticket":1,"outcome":"forced"`))
	m.will("/v1/release", after(released, usual))
	held := lock(t, connect(t, Config{URL: m.URL}), "k")
	is(t, held.SetNote(ctx, "old"), context.Canceled)
	has(t, <-m.got("/v1/release"), `"ticket":2`)

	short, cancel := context.WithTimeout(background, 50*time.Millisecond)
	defer cancel()
	is(t, held.SetNote(short, "early"), context.DeadlineExceeded)
	close(released)
	check(t, held.SetNote(background, "new"))
	equal(t, len(m.got("/v1/notes/set")), 2)
	is(t, held.SetNote(background, "late"), ErrLost)
	is(t, held.Err(), ErrLost)
}

func TestTheLossOfOneSessionDoesNotEndAnotherThatWorksUnderItsContext(t *testing.T) {
	m := newMock(t)
	held := lock(t, connect(t, Config{URL: m.URL}), "k")
	ctx, cancel := context.WithCancelCause(background)
	m.will("/v1/notes/set", func(w http.ResponseWriter, r *http.Request) { cancel(ErrLost); silence(w, r) })
	is(t, held.SetNote(ctx, "n"), ErrLost)
	check(t, held.Err())
}

func TestASilentProxyIsPassed(t *testing.T) {
	silent, sound := newMock(t), newMock(t)
	silent.Config.SetKeepAlivesEnabled(false) // On a reused connection, the client would retry early.
	silent.will(openPath, silence)
	silent.will("/v1/keys/get", silence)
	urls := silent.URL + "," + sound.URL
	check(t, lock(t, connect(t, Config{URL: urls, TTL: 10 * time.Second}), "k").Err())
	equal(t, len(silent.got("/v1/locks/acquire")), 0)

	client := connect(t, Config{URL: urls})
	short, cancel := context.WithTimeout(background, time.Second)
	defer cancel()
	_, err := client.Get(short, "k")
	is(t, err, ErrUnavailable, context.DeadlineExceeded)
	says(t, err, silent.URL)
	_, err = client.Get(background, "k")
	is(t, err, ErrNotFound)
	equal(t, len(sound.got("/v1/keys/get")), 1)
}

func TestOnlyAClientWithoutAURLIsToldToStartACluster(t *testing.T) {
	clearEnvironment(t)
	for url, isTold := range map[string]bool{"": true, "127.0.0.1:1": false} {
		ps := connect(t, Config{URL: url}).proxies
		for _, r := range ps.routesLocked() {
			ps.failed(r, &net.OpError{Op: "dial", Err: io.EOF})
		}
		equal(t, strings.Contains(ps.failures(), "palisade dev"), isTold)
	}
}

func TestAPortThatIsNotTheAPIIsNamedAtOnce(t *testing.T) {
	m, elsewhere := newMock(t), newMock(t)
	for words, answer := range map[string]http.HandlerFunc{
		"admin port": respond(404, ""),
		"307":        http.RedirectHandler(elsewhere.URL, http.StatusTemporaryRedirect).ServeHTTP,
		"binary port": func(w http.ResponseWriter, _ *http.Request) {
			conn, _, _ := w.(http.Hijacker).Hijack()
			_, _ = io.WriteString(conn, "\x20\x00\x00\x00frame")
			conn.Close()
		},
	} {
		m.always(answer)
		_, err := connect(t, Config{URL: m.URL}).Lock(background, "k", fenced)
		says(t, err, "no URL serves")
		says(t, err, words)
	}
	equal(t, len(elsewhere.got("/")), 0)
}

func TestTLSTrustsTheGivenAuthoritiesAndCarriesTheToken(t *testing.T) {
	m := unstartedMock(t)
	m.Config.ErrorLog = log.New(io.Discard, "", 0)
	m.StartTLS()
	_, err := connect(t, Config{URL: m.URL}).Get(background, "k")
	says(t, err, "PALISADE_AUTHORITIES")

	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.Certificate().Raw})
	for _, save := range []func(string) string{
		func(text string) string { return text },
		func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		func(text string) string { return "\ufeff\n\ufeff" + text },
	} {
		m.will("/v1/keys/get", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"consistency":"lease","revision":"1","item":{"value":%q}}`, r.Header.Get("Authorization"))
		})
		t.Setenv("PALISADE_AUTHORITIES", writeFile(t, save(string(certificate))))
		t.Setenv("PALISADE_TOKEN_FILE", writeFile(t, save("hush\n")))
		item, err := connect(t, Config{URL: m.URL}).Get(background, "k")
		check(t, err)
		equal(t, item.Value, "Bearer hush")
	}
}

func TestTheAuthoritiesFollowTheirFile(t *testing.T) {
	m := unstartedMock(t)
	m.Config.ErrorLog = log.New(io.Discard, "", 0)
	m.StartTLS()
	m.always(with("Connection", "close", usual))
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	other, err := x509.CreateCertificate(nil, template, template, public, private)
	check(t, err)
	encode := func(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}) }

	file := writeFile(t, string(encode(other)))
	records, logger := newJournal()
	connect(t, Config{URL: "locks.invalid:1", Authorities: file, Logger: logger})
	has(t, <-records, "not encrypted")
	client := connect(t, Config{URL: m.URL, Authorities: file})
	_, err = client.Get(background, "k")
	says(t, err, "PALISADE_AUTHORITIES")
	for _, content := range [][]byte{encode(m.Certificate().Raw), []byte("half written")} {
		check(t, os.WriteFile(file, content, 0o600))
		reads(t, client)
	}
}

func socketMock(t *testing.T) (m *mock, url string) {
	m, socket := unstartedMock(t), filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	check(t, err)
	m.Listener.Close()
	m.Listener = listener
	m.Start()
	return m, "unix:" + socket
}

func TestNoProxyKeepsTheNextFromTying(t *testing.T) {
	accept := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "{}")
		w.(http.Flusher).Flush()
		silence(w, r)
	}
	// One that has tied may be paused when the process dies.
	for _, answer := range []http.HandlerFunc{silence, accept, hangUp, problem(503, "unavailable", "")} {
		first, firstURL := socketMock(t)
		next, nextURL := socketMock(t)
		first.will("/v1/sessions/tie", answer)
		next.will("/v1/sessions/tie", accept)
		lock(t, connect(t, Config{URL: firstURL + "," + nextURL, Tied: true}), "k")
		equal(t, <-next.got("/v1/sessions/tie"), <-first.got("/v1/sessions/tie"))
	}
}

func TestATieIsMadeAgainAndOutlastsALoss(t *testing.T) {
	m, url := socketMock(t)
	tie := make(chan context.Context, 1)
	m.will("/v1/sessions/tie", respond(200, "{}\n"), func(w http.ResponseWriter, r *http.Request) {
		tie <- r.Context()
		silence(w, r)
	})
	client := connect(t, Config{URL: url, Tied: true})
	suspend := suspender(client)
	held := lock(t, client, "k")
	tied := <-tie
	suspend(time.Minute)
	is(t, held.Err(), ErrLost)
	lock(t, client, "k")
	check(t, tied.Err())
	check(t, client.closeOnce(true))
	<-tied.Done()
}

func TestStatus410OnATieEndsTheSession(t *testing.T) {
	m, url := socketMock(t)
	cut := make(chan struct{})
	m.will(tiePath, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "{}")
		w.(http.Flusher).Flush()
		after(cut, hangUp)(w, r)
	}, respond(410, "a page of a relay"), problem(410, "session_ended", ""))
	held := lock(t, connect(t, Config{URL: url, Tied: true, TTL: time.Hour}), "k")
	close(cut)
	<-held.Context().Done()
	equal(t, refused(held.Err(), "session_ended") != nil, true)
}

func TestAWatchResumesBehindWhatWasDealtWith(t *testing.T) {
	const (
		listing = "event: listing\ndata: {\"why\":\"asked\"}\n\n"
		row     = "event: row\ndata: {\"value_hex\":\"ff\"}\n\n"
	)
	with := func(name, id string) string { return "event: " + name + "\nid: " + id + "\ndata: {}\n\n" }
	m := newMock(t)
	m.will("/v1/watch",
		events(listing+row+with("change", "early")),
		events(listing+with("listed", "1")+with("new", "?")+with("change", "2")+"id: 3\ndata: {"),
		events(with("progress", "4")+"event: error\ndata: {\"status\":503,\"code\":\"unavailable\"}\n\n"),
		problem(410, "cluster_reset", ""),
		problem(403, "not_allowed", ""))
	var seen []string
	for event, err := range connect(t, Config{URL: m.URL}).Watch(background, Selector{Key: "k"}) {
		seen = append(seen, fmt.Sprint(event.Kind, event.Cursor, event.Value, event.Missed, errors.Is(err, ErrNotAllowed)))
	}
	equal(t, strings.Join(seen, ","), "listingfalse false,row\xfffalse false,changefalse false,listingtrue false,"+
		"listed1false false,change2false false,progress4false false,false true")
	for _, cursor := range []string{"", "", `,"cursor":"2"`, `,"cursor":"4"`, ""} {
		equal(t, <-m.got("/v1/watch"), `{"key":"k"`+cursor+"}")
	}
}

func TestCloseEndsAllCallsAndLeavesNoGoroutine(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	held := lock(t, client, "k")
	<-m.got("/v1/locks/acquire")
	s := held.session
	locks := func(key string) func() error {
		return func() error { _, err := client.Lock(background, key, fenced); return err }
	}
	arrives := func(path string) func() bool { return func() bool { return len(m.got(path)) > 0 } }
	m.will(acquirePath, isQueued, isQueued, silence)
	m.always(silence)
	calls := []struct {
		run        func() error
		isUnderWay func() bool
	}{
		{locks("k"), arrives(waitPath)},
		{locks("k"), func() bool { return len(m.got(waitPath)) == 2 }},
		{locks("k"), func() bool { return inQueueFor(s, "k") == 1 }},
		{locks("other"), func() bool { return len(m.got(acquirePath)) == 3 }},
		{func() error { _, err := client.Register(background, "k", "v"); return err }, arrives("/v1/keys/put")},
		{func() error { _, err := client.Get(background, "k"); return err }, arrives("/v1/keys/get")},
		{func() error { return held.SetNote(background, "n") }, s.lane.isCrowded},
		{func() (err error) {
			for _, err = range client.Follow(background, "") {
			}
			return err
		}, arrives(watchPath)},
	}
	ended := make(chan error)
	for _, call := range calls {
		go func() { ended <- call.run() }()
		until(call.isUnderWay)
	}
	m.will("/v1/sessions/close", usual)
	check(t, client.closeOnce(true))
	check(t, client.Close())
	is(t, context.Cause(held.Context()), ErrClosed)
	is(t, held.Unlock(background), ErrClosed)
	equal(t, len(m.got("/v1/sessions/close")), 1)
	for _, call := range calls {
		is(t, <-ended, ErrClosed)
		is(t, call.run(), ErrClosed)
	}

	// Goroutines that have been told to end need a moment to do so.
	for giveUp := time.Now().Add(time.Minute); ; runtime.Gosched() {
		buffer := make([]byte, 1<<20)
		_, others, _ := strings.Cut(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")
		if !strings.Contains(others, "palisade.(") {
			break
		}
		if time.Now().After(giveUp) {
			t.Fatal(others)
		}
	}
}

func TestTheSuccessOfAJobIsRecordedAfterAMomentWithAWrongToken(t *testing.T) {
	m, wrong := newMock(t), problem(401, "unauthenticated", "")
	m.will("/v1/jobs/once", respond(200, `{"state":"granted","ticket":1,"key":"k","fence":"k@1/1","epoch":"1"}`))
	m.will("/v1/jobs/finish", wrong, wrong, wrong, wrong)
	work := func(context.Context, *Run) error { return nil }
	_, err := connect(t, Config{URL: m.URL}).Once(background, Job{Key: "k", Slot: "s"}, work)
	check(t, err)
}

func TestASessionThatOpenedVeryLateIsRenewedBeforeItIsUsed(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	suspend := suspender(client)
	m.will(openPath, func(w http.ResponseWriter, r *http.Request) {
		suspend(55 * time.Minute)
		usual(w, r)
	})
	m.will(renewPath, hangUp, hangUp)
	equal(t, lock(t, client, "k").Remaining() > 20*time.Minute, true)
}

func TestACallGetsTheRefusalThatHasFinishedItsTicket(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	for _, path := range []string{acquirePath, "/v1/keys/put"} {
		m.will(path, problem(400, "bad_request", ""), problem(409, "ticket_finished", `,"outcome":"refused"`))
	}
	_, err := client.Lock(background, "k", LockOptions{Advisory: true})
	says(t, err, "bad_request")
	_, err = client.Register(background, "k", "")
	says(t, err, "bad_request")
}
