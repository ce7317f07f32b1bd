package palisade

import (
	"cmp"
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
	"handle": func(c *Client, key string, work func(context.Context, *Grant) error) error {
		l, err := c.Lock(background, key, LockOptions{Advisory: true, Quarantine: true})
		if err != nil {
			return err
		}
		return cmp.Or(errors.Join(work(l.Context(), l.Grant), l.Unlock(background)), context.Cause(l.Context()))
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
			other, handle := connect(t, Config{}), lock(t, client, key+"handle")
			waiter := waitFor(background, client, handle.Key, *handle.options)
			awaitWaiters(t, other, handle.Key, 1)
			var first, second <-chan error
			err := wrap(client, key, func(ctx context.Context, g *Grant) error {
				set, err := client.LockAll(ctx, LockSet{Advisory: []string{key + "set"}})
				check(t, err)
				signals := []context.Context{ctx, g.Context(), set.Context(), set.ByKey[key+"set"].Context()}
				first, second = beginClose(client), beginClose(client)
				for _, signal := range signals {
					<-signal.Done()
					is(t, context.Cause(signal), ErrClosed)
				}
				if name != "Once" {
					is(t, (<-waiter).err, ErrClosed)
				}
				_, err = client.TryLock(background, key+"new", fenced)
				equal(t, errors.Is(err, ErrClosed), name != "Once")
				_, err = g.Set(context.WithoutCancel(ctx), key+"checkpoint", "last")
				check(t, errors.Join(err, g.SetNote(background, "last"), set.Err(), handle.Context().Err()))
				equal(t, len(first)+len(second), 0)
				return nil
			})
			equal(t, err, ErrClosed)
			check(t, errors.Join(<-first, <-second))
			equal(t, isLocked(t, other, key) || isLocked(t, other, handle.Key), false)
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
			is(t, g.Err(), ErrLost, ErrClosed)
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
		check(t, client.Close())
		equal(t, <-ended == nil, name == "WithLock")
	}
}

func TestWorkSucceedsDuringACloseOnlyIfItCannotHaveSeenTheSignal(t *testing.T) {
	last, key := cluster(t)
	for _, name := range []string{"WithLock", "Once"} {
		run := func(work func(context.Context, *Grant)) error {
			client := connect(t, Config{})
			client.stopTime = time.Hour
			return wrappers[name](client, key+name, func(ctx context.Context, g *Grant) error {
				check(t, ctx.Err())
				beginClose(client)
				<-client.stopping.Done()
				work(ctx, g)
				return nil
			})
		}
		// These are more runs than the job has attempts.
		for _, look := range []func(context.Context, *Grant){
			func(ctx context.Context, _ *Grant) { <-ctx.Done() },
			func(ctx context.Context, _ *Grant) { until(func() bool { return ctx.Err() != nil }) },
			func(ctx context.Context, _ *Grant) { until(func() bool { return context.Cause(ctx) != nil }) },
			func(_ context.Context, g *Grant) { <-g.Context().Done() },
		} {
			is(t, run(look), ErrClosed)
		}
		check(t, run(func(ctx context.Context, g *Grant) { check(t, g.SetNote(context.WithoutCancel(ctx), "done")) }))
	}
	check(t, wrappers["Once"](last, key+"Once", func(context.Context, *Grant) error { return errors.New("ran again") }))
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
	is(t, member.Delete(background), ErrLost)
	check(t, client.Close())
	isFree := func() bool {
		_, err := other.Get(background, member.Key)
		return errors.Is(err, ErrNotFound) && !isLocked(t, other, key)
	}
	until(isFree)
}
