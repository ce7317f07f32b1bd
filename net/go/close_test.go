package palisade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"
)

const closePath = "/v1/sessions/close"

// A wrapper runs work as a block.
type wrapper func(c *Client, key string, work func(context.Context, *Grant) error) error

var wrappers = map[string]wrapper{
	"WithLock": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		options := LockOptions{Advisory: true, Quarantine: true}
		return c.WithLock(background, key, options, func(ctx context.Context, l *Lock) error { return work(ctx, l.Grant) })
	},
	"set": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		ls, err := c.LockAll(background, LockSet{Advisory: []string{key, key + "second"}})
		if err != nil {
			return err
		}
		return errors.Join(work(ls.Context(), ls.ByKey[key].Grant), ls.Unlock(background))
	},
	"handle": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		l, err := c.Lock(background, key, LockOptions{Advisory: true, Quarantine: true})
		if err != nil {
			return err
		}
		return errors.Join(work(l.Context(), l.Grant), l.Unlock(background))
	},
	"nested": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		locking := Locking[string]{Key: func(key string) (string, LockOptions) { return key, LockOptions{Advisory: true} }}
		inner := Locked(c, locking, func(ctx context.Context, l *Lock, _ string) (int, error) {
			return 0, work(ctx, l.Grant)
		})
		return c.WithLock(background, key+"outer", LockOptions{Advisory: true}, func(ctx context.Context, _ *Lock) error {
			_, err := inner(ctx, key)
			return err
		})
	},
	"Once": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		job := Job{Key: key, Slot: "v1"}
		_, err := c.Once(background, job, func(ctx context.Context, r *Run) error { return work(ctx, r.Grant) })
		return err
	},
	"Lead": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		elected := func(ctx context.Context, l *Leadership) error { return work(ctx, l.Grant) }
		return c.Lead(background, Candidate{Key: key, OnElected: elected, OnLost: func(err error) { panic(err) }})
	},
}

func beginClose(client *Client) <-chan error {
	closed := make(chan error, 1)
	go func() { closed <- client.Close() }()
	return closed
}

func TestCloseStopsEveryBlockAndWaitsForIt(t *testing.T) {
	for name, wrap := range wrappers {
		t.Run(name, func(t *testing.T) {
			client, key := tagged(t)
			client.stopTime = time.Hour
			other := connect(t, Config{})
			busy := lock(t, other, key+"busy")
			waiter := waitFor(background, client, busy.Key, *busy.options)
			awaitWaiters(t, other, busy.Key, 1)
			var first, second <-chan error
			err := wrap(client, key, func(ctx context.Context, g *Grant) error {
				set, err := client.LockAll(ctx, LockSet{Advisory: []string{key + "set"}})
				check(t, err)
				signals := []<-chan struct{}{ctx.Done(), g.Context().Done(), set.Context().Done()}
				first, second = beginClose(client), beginClose(client)
				for _, signal := range signals {
					<-signal
				}
				is(t, context.Cause(ctx), ErrClosed)
				is(t, (<-waiter).err, ErrClosed)
				_, err = client.TryLock(background, key+"new", fenced)
				is(t, err, ErrClosed)
				_, err = g.Set(context.WithoutCancel(ctx), key+"checkpoint", "last")
				check(t, errors.Join(err, g.SetNote(background, "last")))
				is(t, set.Unlock(background), ErrLost, ErrClosed)
				equal(t, isLocked(t, other, key+"set"), false)
				equal(t, len(first)+len(second), 0)
				return nil
			})
			is(t, err, ErrClosed)
			equal(t, errors.Is(err, ErrLost), name != "Lead")
			check(t, errors.Join(<-first, <-second))
			equal(t, isLocked(t, other, key), false)
		})
	}
}

func TestCloseInsideABlockKeepsAllKeysAndTheTieUntilTheBlockEnds(t *testing.T) {
	for _, wrap := range wrappers {
		m, url := socketMock(t)
		m.will(tiePath, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintln(w, "{}")
			w.(http.Flusher).Flush()
			silence(w, r)
		})
		records, logger := newJournal()
		client := connect(t, Config{URL: url, Tied: true, TTL: time.Hour, Logger: logger})
		client.stopTime = 0
		handle, failure := lock(t, client, "handle"), errors.New("failure")
		is(t, wrap(client, "stuck", func(_ context.Context, g *Grant) error {
			says(t, client.Close(), `"stuck"`)
			equal(t, <-beginClose(client), client.Close())
			has(t, records.await("still running"), "stuck")
			is(t, g.Err(), ErrClosed)
			is(t, handle.Unlock(background), ErrLost, ErrClosed)
			check(t, client.proxies.routines.ctx.Err())
			equal(t, len(m.got(closePath))+len(m.got(releasePath)), 0)
			return failure
		}), ErrClosed, failure)
		equal(t, len(m.got(closePath)), 1)
		is(t, context.Cause(client.proxies.routines.ctx), ErrClosed)
	}
}

func TestCloseDoesNotWaitPastItsLimitForAReleaseOrAResult(t *testing.T) {
	for name, path := range map[string]string{"WithLock": releasePath, "Once": "/v1/jobs/finish"} {
		m, ended := newMock(t), make(chan error)
		m.will(path, silence, silence, silence)
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		client.stopTime = 0
		go func() { ended <- wrappers[name](client, "k", func(context.Context, *Grant) error { return nil }) }()
		<-m.got(path)
		until(func() bool { return name == "Once" || openBlocksOf(client) == 0 })
		equal(t, client.Close() == nil, name == "WithLock") // A job's block includes its result.
		equal(t, <-ended == nil, name == "WithLock")
	}
}

func openBlocksOf(client *Client) int {
	client.blocks.mu.Lock()
	defer client.blocks.mu.Unlock()
	return len(client.blocks.open)
}

func TestWorkSucceedsDuringACloseOnlyIfItEndsBeforeTheSignal(t *testing.T) {
	last, key := cluster(t)
	for _, name := range []string{"WithLock", "handle", "set", "Once"} {
		run := func(grace time.Duration, work func(context.Context, *Client)) error {
			client := connect(t, Config{CloseGrace: grace})
			client.stopTime = time.Hour
			return wrappers[name](client, key+name, func(ctx context.Context, _ *Grant) error {
				beginClose(client)
				<-client.closing.Done()
				work(ctx, client)
				return nil
			})
		}
		for range 3 { // These are more runs than the job has attempts.
			is(t, run(-1, func(_ context.Context, c *Client) { <-c.blocks.signal.Done() }), ErrLost, ErrClosed)
		}
		check(t, run(time.Hour, func(ctx context.Context, c *Client) {
			check(t, c.WithLock(ctx, key+"step", fenced, func(ctx context.Context, _ *Lock) error { return ctx.Err() }))
		}))
	}
	check(t, wrappers["Once"](last, key+"Once", func(context.Context, *Grant) error { return errors.New("ran again") }))
}

func TestALostHandleStaysABlockOnlyWithQuarantine(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL})
	outer := lock(t, client, "k")
	_, err := client.Lock(outer.Context(), "k", LockOptions{Resource: "test://k", Reentrant: true})
	check(t, err)
	guarded, err := client.Lock(background, "guarded", LockOptions{Advisory: true, Quarantine: true})
	check(t, err)
	equal(t, openBlocksOf(client), 3)
	outer.session.end(ErrLost)
	outer.session.dropClaims()
	equal(t, openBlocksOf(client), 1)
	is(t, guarded.Unlock(background), ErrLost)
	equal(t, openBlocksOf(client), 0)
}

func TestTheEndOfATestFreesUnreleasedLocksWithoutAGrace(t *testing.T) {
	other, key := cluster(t)
	client := connect(t, Config{CloseGrace: time.Hour})
	lock(t, client, key)
	_, err := client.Lock(background, key+"guarded", LockOptions{Advisory: true, Quarantine: true})
	check(t, errors.Join(err, client.closeOnce(true)))
	equal(t, isLocked(t, other, key) || isLocked(t, other, key+"guarded"), false)
}

func TestCloseEndsAWaitAtEveryStageWhileABlockRuns(t *testing.T) {
	for _, needsSession := range []bool{false, true} {
		m := newMock(t)
		client := connect(t, Config{URL: m.URL, TTL: time.Hour})
		client.stopTime = time.Hour
		_ = wrappers["WithLock"](client, "k", func(_ context.Context, g *Grant) error {
			m.will(acquirePath, isQueued, silence)
			m.will(waitPath, silence)
			m.will(openPath, silence)
			isWaiting := func() bool { return len(m.got(waitPath)) > 0 && inQueueFor(g.session, "k") == 1 }
			if needsSession {
				g.session.end(ErrLost)
				isWaiting = func() bool { return len(m.got(openPath)) > 1 }
			}
			var waiters []<-chan outcome
			for range 3 {
				waiters = append(waiters, waitFor(background, client, "k", fenced))
			}
			until(isWaiting)
			beginClose(client)
			for _, waiter := range waiters {
				is(t, (<-waiter).err, ErrClosed)
			}
			return nil
		})
	}
}

func TestCloseFreesTheKeysOfWorkThatEndedAfterALapse(t *testing.T) {
	other, key := tagged(t)
	client := connect(t, Config{TTL: time.Hour})
	suspend := suspender(client)
	held := lock(t, client, key)
	member, err := client.Register(background, key+"member", "")
	check(t, err)
	suspend(time.Hour)
	is(t, held.Unlock(background), ErrLost)
	_ = member.Delete(cancelled())
	check(t, client.Close())
	isFree := func() bool {
		_, err := other.Get(background, member.Key)
		return errors.Is(err, ErrNotFound) && !isLocked(t, other, key)
	}
	until(isFree)
}
