package palisade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A shift is one call of a member's work. The work returns what the test sends to end.
type shift struct {
	*Lock
	ctx context.Context
	end chan error
}

// awaitSignal waits until the work is told to stop, and checks that the place is still held.
func (s shift) awaitSignal(t *testing.T) {
	t.Helper()
	<-s.ctx.Done()
	equal(t, context.Cause(s.ctx), ErrClosed)
	check(t, s.ended())
}

// A runner is one call of Share.
type runner struct {
	shifts chan shift
	result chan error
	cancel context.CancelFunc
}

func startMember(t *testing.T, client *Client, member Member) runner {
	ctx, cancel := context.WithCancel(t.Context())
	r := runner{make(chan shift, 1000), make(chan error, 1), cancel}
	member.Advisory = true
	member.Work = func(ctx context.Context, place *Lock) error {
		s := shift{place, ctx, make(chan error, 1)}
		r.shifts <- s
		select {
		case err := <-s.end:
			return err
		case <-t.Context().Done():
			return nil
		}
	}
	go func() { r.result <- client.Share(ctx, member) }()
	return r
}

// A fleetMock grants places in rising order, and repeats the instructions that the test has given last.
type fleetMock struct {
	*mock
	client       *Client
	log          journal
	instructions atomic.Pointer[share]
	granted      atomic.Int32
}

func newFleetMock(t *testing.T, take int) *fleetMock {
	log, logger := newJournal()
	m := &fleetMock{mock: newMock(t), log: log}
	m.client = connect(t, Config{URL: m.URL, TTL: time.Hour, CloseGrace: time.Hour, Logger: logger})
	m.instructions.Store(&share{Take: take, Free: 8})
	m.always(func(w http.ResponseWriter, r *http.Request) {
		var asked object
		switch r.URL.Path {
		case sharePath:
			told := *m.instructions.Load()
			told.Of, told.NextMs, told.GiveBack = 8, 5, append([]int{}, told.GiveBack...)
			_ = json.NewEncoder(w).Encode(told)
		case acquirePath:
			if _ = json.NewDecoder(r.Body).Decode(&asked); asked["member"] == nil {
				asked["key"] = fmt.Sprint("k#", m.granted.Add(1)-1)
			}
			_ = json.NewEncoder(w).Encode(object{
				"state": "granted", "ticket": asked["ticket"], "key": asked["key"], "fence": "k@1/1", "epoch": "1",
			})
		default:
			usual(w, r)
		}
	})
	return m
}

func (m *fleetMock) start(t *testing.T) runner {
	return startMember(t, m.client, Member{Key: "k", Of: 4})
}

// tell returns when the member has acted on the instructions.
func (m *fleetMock) tell(told share) {
	m.instructions.Store(&told)
	for range len(m.got(sharePath)) + 3 {
		<-m.got(sharePath)
	}
}

// warnings closes the client, which has then written all its records.
func (m *fleetMock) warnings(t *testing.T) int {
	check(t, m.client.Close())
	return m.log.count("WARN")
}

func TestAPlaceMovesWithItsCheckpoint(t *testing.T) {
	_, key := cluster(t)
	var takeovers atomic.Int32
	member := Member{Key: key, Of: 2, FenceAt: TakeOverFunc(func(context.Context, string, string) error {
		takeovers.Add(1)
		return nil
	})}
	first := startMember(t, connect(t, Config{TTL: 3 * time.Second}), member)
	kept, moving := <-first.shifts, <-first.shifts
	equal(t, takeovers.Load(), 2)
	second := startMember(t, connect(t, Config{TTL: 3 * time.Second}), member)
	select {
	case <-kept.ctx.Done():
		kept, moving = moving, kept
	case <-moving.ctx.Done():
	}
	moving.awaitSignal(t)
	check(t, moving.SetNote(background, "17"))
	_, err := moving.Set(background, "{"+key+"}/offset", "17")
	check(t, err)
	equal(t, len(second.shifts), 0)
	moving.end <- nil
	moved := <-second.shifts
	equal(t, moved.Place, moving.Place)
	equal(t, moved.Note, "17")
	equal(t, moved.Epoch > moving.Epoch, true)
	check(t, kept.ctx.Err())

	first.cancel()
	kept.awaitSignal(t)
	kept.end <- nil
	is(t, <-first.result, context.Canceled)
	equal(t, (<-second.shifts).Place, kept.Place)
}

func TestAMemberTakesManyPlacesUpToItsCeiling(t *testing.T) {
	_, key := cluster(t)
	log, logger := newJournal()
	client := connect(t, Config{TTL: 3 * time.Second, Logger: logger})
	member := startMember(t, client, Member{Key: key, Of: 200, MaxPlaces: 150})
	places := map[int]bool{}
	for range 150 {
		places[(<-member.shifts).Place] = true
	}
	equal(t, len(places), 150)
	has(t, log.await("no owner"), "places=50")
}

func TestTheClusterRejectsAMemberThatDoesNotFit(t *testing.T) {
	other, key := cluster(t)
	client := connect(t, Config{TTL: 3 * time.Second})
	<-startMember(t, client, Member{Key: key, Of: 2}).shifts
	says(t, <-startMember(t, client, Member{Key: key, Of: 2}).result, "already a member")
	for words, wrong := range map[string]Member{
		"at least 2 places": {Key: key, Of: 1},
		"expects 3":         {Key: key, Of: 3},
		"max_places":        {Key: key, Of: 2, MaxPlaces: 10_001},
	} {
		says(t, <-startMember(t, other, wrong).result, words)
	}
}

func TestAReportedDeathEndsAShare(t *testing.T) {
	operator, key := cluster(t)
	member := startMember(t, connect(t, Config{TTL: 3 * time.Second}), Member{Key: key, Of: 1})
	place := <-member.shifts
	reportDead(t, operator, place.session)
	<-place.ctx.Done()
	place.end <- nil
	is(t, <-member.result, ErrLost)
}

func TestABadMemberSendsNothing(t *testing.T) {
	m := newFleetMock(t, 1)
	for words, spoil := range map[string]func(*Member){
		"Work is nil": func(m *Member) { m.Work = nil },
		"Resource":    func(m *Member) { m.Advisory = false },
		"Of":          func(m *Member) { m.Of = 0 },
		"MaxPlaces":   func(m *Member) { m.MaxPlaces = -1 },
		"StopTimeout": func(m *Member) { m.StopTimeout = -1 },
		"FenceAt":     func(m *Member) { m.FenceAt = Postgres(nil) },
		"UTF-8":       func(m *Member) { m.Key = "\xff" },
	} {
		member := Member{Key: "k", Of: 1, Advisory: true, Work: func(context.Context, *Lock) error { return nil }}
		spoil(&member)
		says(t, m.client.Share(background, member), words)
	}
	equal(t, len(m.got(openPath)), 0)
}

func TestAMemberTakesOnlyFreePlacesAndNeverWaits(t *testing.T) {
	m := newFleetMock(t, 0)
	member := m.start(t)
	has(t, <-m.got(acquirePath), `"advisory":true,"of":4,"member":true,"session"`)
	m.tell(share{Take: 1})
	equal(t, len(m.got(acquirePath)), 0)
	m.will(acquirePath, problem(409, "held", ""))
	m.tell(share{Take: 1, Free: 8})
	place := <-member.shifts
	for range 2 {
		asked := <-m.got(acquirePath)
		has(t, asked, `"of":8`)
		equal(t, strings.Contains(asked, "wait_ms"), false)
	}
	m.tell(share{Take: 1, Free: 8, GiveBack: []int{0}})
	place.awaitSignal(t)
	equal(t, len(m.got(acquirePath))+len(m.got(releasePath)), 0)
	m.tell(share{})
	place.end <- fmt.Errorf("wrapped: %w", place.ctx.Err())
	awaitRelease(m.mock, place.ticket)
	equal(t, m.warnings(t), 0)
}

func TestWorkThatEndsOnItsOwnPausesOnlyItsPlace(t *testing.T) {
	for _, outcome := range []error{nil, errors.New("broken")} {
		m := newFleetMock(t, 2)
		m.client.placePause = time.Hour
		member := m.start(t)
		ending, other := <-member.shifts, <-member.shifts
		ending.end <- outcome
		has(t, m.log.await("WARN"), fmt.Sprintf("place=%d error=%v", ending.Place, outcome))
		awaitRelease(m.mock, ending.ticket)
		m.tell(share{Take: 2, Free: 8})
		equal(t, m.granted.Load(), 2)
		check(t, other.ctx.Err())
		member.cancel()
		other.awaitSignal(t)
		other.end <- nil
		is(t, <-member.result, context.Canceled)
	}
}

func TestAFailedOrLostPlaceIsReplaced(t *testing.T) {
	m := newFleetMock(t, 1)
	m.client.placePause = 0
	member := m.start(t)
	(<-member.shifts).end <- errors.New("broken")
	lost := <-member.shifts
	lost.session.lose(lost.ticket)
	<-lost.ctx.Done()
	is(t, context.Cause(lost.ctx), ErrLost)
	lost.end <- nil
	equal(t, (<-member.shifts).Place, 2)
}

func TestWorkThatDoesNotStopLosesItsPlace(t *testing.T) {
	m := newFleetMock(t, 1)
	member := startMember(t, m.client, Member{Key: "k", Of: 4, StopTimeout: time.Millisecond})
	stuck := <-member.shifts
	m.tell(share{Take: 1, Free: 8, GiveBack: []int{0}})
	has(t, <-m.got(releasePath), `"overheld":true`)
	has(t, m.log.await("WARN"), "place 0 did not stop")
	is(t, stuck.SetNote(background, "late"), ErrLost)
	next := <-member.shifts
	equal(t, next.Place, 1)
	member.cancel()
	is(t, <-member.result, context.Canceled)
	is(t, next.SetNote(background, "late"), ErrLost)
}

func TestALeavingMemberReleasesItsMembershipFirst(t *testing.T) {
	for _, closes := range []bool{false, true} {
		m := newFleetMock(t, 1)
		member := m.start(t)
		place := <-member.shifts
		// An open lock delays the signal of the close, but not the places. Nor does a release without an answer.
		m.will(acquirePath, usual)
		held, answered, closed := lock(t, m.client, "other"), make(chan struct{}), make(chan error, 1)
		m.will(releasePath, after(answered, usual))
		want := context.Canceled
		if closes {
			want = nil
			go func() { closed <- m.client.Close() }()
		} else {
			member.cancel()
			closed <- nil
		}
		place.awaitSignal(t)
		has(t, <-m.got(releasePath), `"ticket":1}`)
		close(answered)
		check(t, place.SetNote(background, "checkpoint"))
		check(t, held.Unlock(background))
		equal(t, len(member.result)+len(m.got("/v1/sessions/close")), 0)
		check(t, place.ended())
		place.end <- context.Cause(place.ctx)
		awaitRelease(m.mock, place.ticket)
		equal(t, <-member.result, want)
		check(t, <-closed)
	}
}

func TestAPlaceDoesNotDelayTheSignalOfAClose(t *testing.T) {
	m := newFleetMock(t, 1)
	place := <-m.start(t).shifts
	leadership, err := m.client.Campaign(background, "led", "")
	check(t, err)
	go func() {
		<-leadership.Context().Done()
		_ = leadership.Resign(background)
		place.end <- nil
	}()
	equal(t, m.warnings(t), 0)
}

func TestAFailureWhileStoppingIsLogged(t *testing.T) {
	m := newFleetMock(t, 1)
	place := <-m.start(t).shifts
	m.tell(share{GiveBack: []int{0}})
	place.end <- errors.New("no checkpoint")
	has(t, m.log.await("failed while stopping"), "no checkpoint")
}

func TestAFailureAfterALossIsLogged(t *testing.T) {
	m := newFleetMock(t, 1)
	place := <-m.start(t).shifts
	place.session.lose(place.ticket)
	place.end <- errors.New("no rollback")
	has(t, m.log.await("failed while stopping"), "no rollback")
}

func TestAMemberJoinsAPoolThatHasShrunkWithItsPresentSize(t *testing.T) {
	m := newFleetMock(t, 0)
	startMember(t, m.client, Member{Key: "k", Of: 9})
	has(t, <-m.got(acquirePath), `"of":9,`)
	m.tell(share{})
	m.will(sharePath, problem(409, "ticket_finished", ""))
	has(t, <-m.got(acquirePath), `"of":8,`)
}

func TestAMemberJoinsAgainWithItsOwnSize(t *testing.T) {
	m := newFleetMock(t, 1)
	suspend := suspender(m.client)
	member := m.start(t)
	place := <-member.shifts
	<-m.got(acquirePath)
	<-m.got(acquirePath)
	m.will(sharePath, problem(503, "unavailable", ""), respond(200, "{}"), problem(409, "ticket_finished", ""))
	has(t, <-m.got(acquirePath), `"of":4,"member":true,"session":"`+place.session.handle)
	awaitRelease(m.mock, 1)
	m.tell(share{Take: 1, Free: 8})
	check(t, place.ctx.Err())

	suspend(time.Hour)
	<-place.ctx.Done()
	is(t, context.Cause(place.ctx), ErrLost)
	place.end <- nil
	next := <-member.shifts
	equal(t, next.session == place.session, false)
	has(t, <-m.got(acquirePath), `"member":true,"session":"`+next.session.handle)
}

func TestARejectionEndsAShareAfterItsWork(t *testing.T) {
	for _, path := range []string{sharePath, acquirePath} {
		m := newFleetMock(t, 1)
		member := m.start(t)
		place := <-member.shifts
		m.will(path, problem(403, "not_allowed", ""))
		if path == acquirePath {
			m.instructions.Store(&share{Take: 2, Free: 8})
		}
		place.awaitSignal(t)
		equal(t, len(member.result), 0)
		place.end <- nil
		is(t, <-member.result, ErrNotAllowed)
	}
}

func TestLimitsAndPlacesWithoutAnOwnerAreNotLoggedAtEveryAsk(t *testing.T) {
	m := newFleetMock(t, 0)
	member := m.start(t)
	for _, unassigned := range []int{3, 4, 0, 1} {
		m.tell(share{Unassigned: unassigned})
	}
	m.will(acquirePath, problem(409, "limit_reached", ""), problem(409, "limit_reached", ""))
	m.tell(share{Take: 1, Free: 1})
	place := <-member.shifts
	context.AfterFunc(place.ctx, func() { place.end <- nil })
	equal(t, m.warnings(t), 3)
	equal(t, m.log.count("no owner"), 2)
}

func TestOnlyATakeoverThatCannotSucceedEndsAShare(t *testing.T) {
	m := newFleetMock(t, 1)
	m.client.placePause = 0
	failures := make(chan error, 2)
	failures <- errors.New("superseded")
	failures <- errors.New("not prepared")
	at := TakeOverFunc(func(context.Context, string, string) error { return <-failures })
	close(failures)
	member := startMember(t, m.client, Member{Key: "k", Of: 4, FenceAt: at})
	says(t, <-member.result, "not prepared")
	has(t, m.log.await("WARN"), "superseded")
	equal(t, len(member.shifts), 0)
}
