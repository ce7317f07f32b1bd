package palisade

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func awaitWaiters(t *testing.T, client *Client, key string, want int) {
	t.Helper()
	for {
		state, err := client.Describe(background, key)
		check(t, err)
		if state.Waiting == want {
			return
		}
	}
}

func TestGoroutinesOfOneClientExcludeEachOther(t *testing.T) {
	client, key := cluster(t)
	var holders, lastEpoch atomic.Uint64
	var all sync.WaitGroup
	for range 8 {
		all.Add(1)
		go func() {
			defer all.Done()
			held, err := client.Lock(background, key, fenced)
			if err != nil {
				t.Error(err)
				return
			}
			if holders.Add(1) != 1 || lastEpoch.Swap(held.Epoch) >= held.Epoch {
				t.Error("two hold the key, or its epoch fell")
			}
			err = held.SetNote(background, held.Note+"x")
			holders.Add(^uint64(0))
			if err := errors.Join(err, held.Unlock(background)); err != nil {
				t.Error(err)
			}
		}()
	}
	all.Wait()
	note, err := client.Note(background, key)
	check(t, err)
	equal(t, note.Value, "xxxxxxxx")
	equal(t, len(client.ids), 1)
	for _, s := range client.sessions {
		equal(t, len(s.claims), 0)
	}
}

func TestTheContextOfACallBoundsOnlyTheWait(t *testing.T) {
	client, key := cluster(t)
	ctx, cancel := context.WithCancel(background)
	held, err := client.Lock(ctx, key, fenced)
	check(t, err)
	cancel()
	check(t, held.Context().Err())

	var busy *BusyError
	_, err = client.TryLock(background, key, fenced)
	equal(t, errors.As(err, &busy), true)
	equal(t, busy.Holder.Owner, client.owner)

	ctx, cancel = context.WithCancel(background)
	ended := make(chan error)
	go func() {
		_, err := client.Lock(ctx, key, fenced)
		ended <- err
	}()
	awaitWaiters(t, client, key, 1)
	cancel()
	is(t, <-ended, context.Canceled)
	awaitWaiters(t, client, key, 0)

	// On a slow machine a deadline passes before the first answer.
	for wait := 200 * time.Millisecond; !errors.Is(err, ErrBusy) || !errors.Is(err, context.DeadlineExceeded); wait *= 2 {
		ctx, cancel := context.WithTimeout(background, wait)
		_, err = client.Lock(ctx, key, fenced)
		cancel()
		is(t, err, context.DeadlineExceeded)
	}
	awaitWaiters(t, client, key, 0)

	is(t, held.Unlock(cancelled()), context.Canceled)
	is(t, context.Cause(held.Context()), ErrReleased)
	equal(t, held.Remaining(), 0)
	// No grant went to the waits that ended. An election in between makes the epoch leap.
	next := lock(t, client, key).Epoch
	equal(t, next == held.Epoch+1 || next > held.Epoch+100, true)
}

func TestSharedLocksOfOneClientHaveGrantsOfTheirOwn(t *testing.T) {
	client, key := cluster(t)
	other := connect(t, Config{})
	shared := LockOptions{Advisory: true, Shared: true}
	first, err := client.Lock(background, key, shared)
	check(t, err)
	second, err := client.TryLock(background, key, shared)
	check(t, err)
	equal(t, second.Barrier, first.Epoch)
	var problem *Problem
	equal(t, errors.As(second.SetNote(background, "n"), &problem), true)
	equal(t, problem.Code, "ticket_mismatch")

	check(t, errors.Join(first.Unlock(background), second.Unlock(background)))
	_, err = other.TryLock(background, key, LockOptions{Advisory: true})
	check(t, err)
}

func TestALeaderProclaimsAnyBytesAtEveryConsistency(t *testing.T) {
	client, key := cluster(t)
	leadership, err := client.Campaign(background, key, "a")
	check(t, err)
	for _, value := range []string{"\xff\x00", "", "<ü\n\"", strings.Repeat("\x01", 16<<10)} {
		check(t, leadership.Proclaim(background, value))
		for _, consistency := range []Consistency{Linearizable, ByLease} {
			leader, err := client.Read(consistency).Leader(background, key)
			check(t, err)
			equal(t, leader.Value, value)
			equal(t, leader.Epoch, leadership.Epoch)
		}
	}
	stale, err := client.Read(Stale).Describe(background, key)
	check(t, err)
	equal(t, stale.Consistency, Stale)
	check(t, leadership.Resign(background))
	vacant, err := client.Leader(background, key)
	is(t, err, ErrNotFound)
	equal(t, vacant.Revision > 0, true)

	_, err = client.Campaign(background, "\xff", "a")
	says(t, err, "not UTF-8")
}

func TestRegisteredKeysAreListedAndFollowed(t *testing.T) {
	client, prefix := cluster(t)
	next, stop := iter.Pull2(client.Follow(background, prefix))
	defer stop()
	becomes := func(want map[string]string) {
		for {
			members, err, _ := next()
			check(t, err)
			if fmt.Sprint(members) == fmt.Sprint(want) {
				return
			}
		}
	}
	becomes(nil)
	a, b := prefix+"/a", prefix+"/b"
	entry, err := client.Register(background, a, "1")
	check(t, err)
	other := connect(t, Config{})
	_, err = client.Register(background, a, "2")
	is(t, err, ErrTaken)
	_, err = other.Register(background, b, "\xff")
	check(t, err)
	lock(t, client, prefix+"/lock")
	check(t, entry.Set(background, "3"))
	becomes(map[string]string{a: "3", b: "\xff"})
	var listed string
	for item, err := range client.List(background, prefix) {
		check(t, err)
		listed += item.Value
	}
	equal(t, listed, "3\xff")

	is(t, entry.Delete(cancelled()), context.Canceled)
	_, err = client.Register(background, a, "4")
	check(t, err)
	check(t, other.Close())
	becomes(map[string]string{a: "4"})
	_, err = client.Get(background, b)
	is(t, err, ErrNotFound)
}

func TestAListHasPages(t *testing.T) {
	client, prefix := cluster(t)
	const most, workers = 1000, 50
	results := make(chan error, most)
	for worker := range workers {
		go func() {
			for n := worker; n < most; n += workers {
				_, err := client.Register(background, fmt.Sprint(prefix, "/", n), "v")
				results <- err
			}
		}()
	}
	for range most {
		check(t, <-results)
	}
	_, err := connect(t, Config{}).Register(background, prefix+"/more", "v")
	check(t, err)
	keys := map[string]bool{}
	for item, err := range client.List(background, prefix) {
		check(t, err)
		equal(t, keys[item.Key], false)
		keys[item.Key] = true
	}
	equal(t, len(keys), most+1)
}

func TestErrorsAndPanicsOfAJobAreFailedTries(t *testing.T) {
	client, key := cluster(t)
	job, failure := Job{Key: key, Slot: "v1"}, errors.New("failure")
	succeed := func(context.Context, *Run) error { return nil }
	ran, err := client.Once(background, job, func(ctx context.Context, run *Run) error {
		_, err := client.Once(ctx, Job{Key: key, Slot: "v2", NoWait: true}, succeed)
		is(t, err, ErrBusy)
		check(t, run.SetNote(ctx, run.Slot))
		return failure
	})
	equal(t, ran, true)
	equal(t, err, failure)
	func() {
		defer func() { equal(t, recover(), any("v1")) }()
		_, _ = client.Once(background, job, func(_ context.Context, run *Run) error { panic(run.Note) })
	}()
	ran, err = client.Once(background, job, succeed)
	equal(t, ran, false)
	is(t, err, ErrGivenUp)
	for run, err := range client.Runs(background, key) {
		check(t, err)
		equal(t, fmt.Sprint(run.State, run.Status, run.Tries), "failed1 2")
	}

	job.Tries = 3
	ctx, cancel := context.WithCancel(background)
	ran, err = client.Once(ctx, job, func(ctx context.Context, _ *Run) error {
		cancel()
		<-ctx.Done()
		return nil
	})
	is(t, err, context.Canceled)
	equal(t, ran, true)
	ran, err = client.Once(background, job, succeed)
	check(t, err)
	equal(t, ran, true)
	job.Tries = 9
	ran, err = client.Once(background, job, succeed)
	check(t, err)
	equal(t, ran, false)
}

func TestAJobThatLosesItsLockIsToldAndRecordsNothing(t *testing.T) {
	client, key := cluster(t)
	suspend := suspender(client)
	ran, err := client.Once(background, Job{Key: key, Slot: "v1"}, func(ctx context.Context, _ *Run) error {
		suspend(time.Minute)
		is(t, context.Cause(ctx), ErrLost)
		return nil
	})
	equal(t, ran, true)
	is(t, err, ErrLost)
	// The lost lock is released in the background, and the next slot waits for that.
	_, err = client.Once(background, Job{Key: key, Slot: "v2"}, func(context.Context, *Run) error { return nil })
	check(t, err)
	var states []string
	for run, err := range client.Runs(background, key) {
		check(t, err)
		states = append(states, run.State)
	}
	equal(t, fmt.Sprint(states), "[done lost]")
}
