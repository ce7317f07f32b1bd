package palisade

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestObserveYieldsEachLeaderOnce(t *testing.T) {
	client, key := cluster(t)
	next, stop := iter.Pull2(client.Observe(background, key))
	defer stop()
	mayBeVacant := false
	sees := func(value string, leadership *Leadership) {
		t.Helper()
		leader, err, _ := next()
		if leader == nil && err == nil && mayBeVacant {
			leader, err, _ = next()
		}
		mayBeVacant = false
		check(t, err)
		if equal(t, leader == nil, leadership == nil); leader != nil {
			equal(t, leader.Value, value)
			equal(t, leader.Epoch, leadership.Epoch)
			equal(t, leader.Owner, client.owner)
		}
	}
	sees("", nil)
	first, err := client.TryCampaign(background, key, "a")
	check(t, err)
	sees("a", first)
	_, err = client.TryCampaign(background, key, "b")
	is(t, err, ErrBusy)
	check(t, first.Proclaim(background, "a"))
	check(t, first.SetNote(background, "n"))
	check(t, first.Proclaim(background, "b"))
	sees("b", first)

	elected := make(chan *Leadership)
	go func() {
		leadership, _ := client.Campaign(background, key, "b")
		elected <- leadership
	}()
	awaitWaiters(t, client, key, 1)
	check(t, first.Resign(background))
	second := <-elected
	mayBeVacant = true // Nobody leads while the turn is only an offer.
	sees("b", second)
	check(t, second.Resign(background))
	sees("", nil)
}

func TestLeadCampaignsAgainAfterAReturnAndAfterALoss(t *testing.T) {
	client, key := cluster(t)
	failure, seen := errors.New("failure"), make(chan struct{})
	var epochs []uint64
	var losses []error
	var hasSeen bool
	err := client.Lead(background, Candidate{
		Key: key, Value: "me",
		OnElected: func(ctx context.Context, leadership *Leadership) error {
			switch epochs = append(epochs, leadership.Epoch); len(epochs) {
			case 1:
				<-seen
				return nil
			case 2:
				leadership.session.lose(leadership.ticket)
				<-ctx.Done()
				return ctx.Err()
			}
			return failure
		},
		OnLost: func(err error) { losses = append(losses, err) },
		OnLeader: func(leader *Leader) {
			if leader != nil && leader.Value == "me" && !hasSeen {
				hasSeen = true
				close(seen)
			}
		},
	})
	equal(t, err, failure)
	equal(t, len(epochs) == 3 && epochs[0] < epochs[1] && epochs[1] < epochs[2], true)
	equal(t, len(losses), 1)
	is(t, losses[0], ErrLost, context.Canceled)
	equal(t, isLocked(t, client, key), false)
}

func TestCandidatesWorkOneAtATimeUntilTheyAreCancelled(t *testing.T) {
	client, key := cluster(t)
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	var working, terms atomic.Int32
	work := func(ctx context.Context, leadership *Leadership) error {
		defer working.Add(-1)
		if working.Add(1) != 1 {
			t.Error("two candidates work")
		}
		if terms.Add(1) == 9 {
			cancel()
			// A cancelled leader leads until its work has returned.
			return leadership.Proclaim(background, "stopping")
		}
		return leadership.Proclaim(ctx, "working")
	}
	together(t, 3, func(int) error {
		if err := client.Lead(ctx, Candidate{Key: key, OnElected: work}); err != context.Canceled {
			return errors.Join(errors.New("not cancelled"), err)
		}
		return nil
	})
	until(func() bool { return !isLocked(t, client, key) })
}

func TestLeadEndsAtARefusalAndAtClose(t *testing.T) {
	client, key := cluster(t)
	candidate := Candidate{Key: key, MaxHold: time.Millisecond}
	says(t, client.Lead(background, candidate), "OnElected is nil")
	candidate.OnElected = func(ctx context.Context, _ *Leadership) error {
		<-ctx.Done()
		return nil
	}
	held := lock(t, client, key)
	says(t, client.Lead(background, candidate), "class_mismatch")
	check(t, held.Unlock(background))

	candidate.Key, candidate.OnLost = key+"/election", func(err error) {
		says(t, err, "maximum hold time")
		check(t, client.Close())
	}
	is(t, client.Lead(background, candidate), ErrClosed)
}

func TestLeadWaitsForAClusterThatHasNeverAnswered(t *testing.T) {
	m := newMock(t)
	m.always(respond(404, "not here yet"))
	m.will("/v1/elections/campaign", respond(200, `{"state":"granted","ticket":1,"key":"k","fence":"k@1/1","epoch":"1"}`))
	records, logger := newJournal()
	go func() {
		records.await("cannot campaign")
		m.always(usual)
	}()
	done := errors.New("done")
	work := func(context.Context, *Leadership) error { return done }
	equal(t, connect(t, Config{URL: m.URL, Logger: logger}).Lead(background, Candidate{Key: "k", OnElected: work}), done)
}

func TestACandidateGoesOnAfterALossThatOnlyItsResignationShows(t *testing.T) {
	for _, answer := range []http.HandlerFunc{respond(200, `{"outcome":"forced"}`), problem(410, "session_ended", "")} {
		m, stale, losses := newMock(t), errors.New("stale fence"), 0
		m.will(releasePath, answer)
		equal(t, stale, connect(t, Config{URL: m.URL}).Lead(background, Candidate{
			Key:       "k",
			OnElected: func(context.Context, *Leadership) error { return stale },
			OnLost:    func(err error) { is(t, err, ErrLost, stale); losses++ },
		}))
		equal(t, losses, 1)
	}
}

func TestAnotherLeaseThatRunsOutIsAnOutageOnlyForTheTermAtThatTime(t *testing.T) {
	config := Config{URL: newMock(t).URL, TTL: time.Hour}
	other, terms := connect(t, config), 0
	suspend := suspender(other)
	held := lock(t, other, "other")
	is(t, connect(t, config).Lead(background, Candidate{Key: "k", OnElected: func(context.Context, *Leadership) error {
		terms++
		suspend(time.Hour)
		return fmt.Errorf("wrapped: %w", held.Err())
	}}), ErrLost)
	equal(t, terms, 2)
}

func TestACanceledCandidateWarnsAndLeadsUntilItsWorkReturns(t *testing.T) {
	records, logger := newJournal()
	client := connect(t, Config{URL: newMock(t).URL, Logger: logger})
	client.stopTime = 0
	ctx, cancel := context.WithCancel(background)
	is(t, client.Lead(ctx, Candidate{Key: "k", OnElected: func(_ context.Context, l *Leadership) error {
		cancel()
		has(t, records.await("still leading"), "key=k")
		check(t, l.Err())
		return nil
	}}), context.Canceled)
}

func TestCloseFreesNoKeyWhileWorkGoesOn(t *testing.T) {
	for _, resigns := range []bool{false, true} {
		client, key := cluster(t)
		client.stopTime = 0
		other := connect(t, Config{})
		is(t, client.Lead(background, Candidate{Key: key, OnElected: func(_ context.Context, l *Leadership) error {
			keys := make([]string, 8) // Enough to reach another shard, if the cluster has one.
			for n := range keys {
				keys[n] = fmt.Sprintf("{%d}%s%t", n, key, resigns)
				lock(t, client, keys[n])
			}
			if resigns {
				check(t, l.Resign(background))
			}
			closed := make(chan error)
			go func() { closed <- client.Close() }()
			says(t, <-closed, "still running")
			for _, held := range keys {
				equal(t, isLocked(t, other, held), true)
			}
			return nil
		}}), ErrClosed)
	}
}
