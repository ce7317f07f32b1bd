package palisade

import (
	"context"
	"errors"
	"testing"
	"time"
)

// closable returns a client of a mock, and a function that begins its close, and returns when the blocks were told.
func closable(t *testing.T) (*Client, func()) {
	client := connect(t, Config{URL: newMock(t).URL, TTL: time.Hour})
	client.stopTime = time.Hour
	return client, func() {
		client.stopWork()
		beginClose(client)
	}
}

func TestPassingAContextToTheClientIsNotALookAtItsSignal(t *testing.T) {
	type traceKey struct{}
	client, shutDown := closable(t)
	is(t, wrappers["Lead"](client, "leader", func(ctx context.Context, _ *Grant) error {
		ctx = context.WithValue(ctx, traceKey{}, "trace")
		_, err := client.Once(ctx, Job{Key: "job", Slot: "v1"}, func(ctx context.Context, run *Run) error {
			equal(t, ctx.Value(traceKey{}), "trace")
			_, err := client.Get(ctx, "absent")
			is(t, err, ErrNotFound)
			set, err := client.LockAll(ctx, LockSet{Advisory: []string{"a", "b"}})
			check(t, errors.Join(err, run.SetNote(set.Context(), "begun"), set.Unlock(ctx)))
			return client.WithLock(ctx, "inner", fenced, func(context.Context, *Lock) error { shutDown(); return nil })
		})
		check(t, err)
		return nil
	}), ErrClosed)
}

func TestAJobThatIgnoresACallThatCloseHasFailedIsNotASuccess(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Client){
		"read":     func(ctx context.Context, c *Client) { _, _ = c.Get(ctx, "k") },
		"write":    func(ctx context.Context, c *Client) { _, _ = c.Set(ctx, "k", "v") },
		"lock":     func(ctx context.Context, c *Client) { _, _ = c.Lock(ctx, "k", fenced) },
		"campaign": func(_ context.Context, c *Client) { _, _ = c.Campaign(background, "k", "v") },
		"watch": func(ctx context.Context, c *Client) {
			for range c.Follow(ctx, "k") {
			}
		},
		"job": func(ctx context.Context, c *Client) {
			_, _ = c.Once(context.WithoutCancel(ctx), Job{Key: "k", Slot: "v1"}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			client, shutDown := closable(t)
			is(t, wrappers["Once"](client, "job", func(ctx context.Context, _ *Grant) error {
				shutDown()
				call(ctx, client)
				return nil
			}), ErrClosed)
		})
	}
}

func TestAStoppedBlockCutsAnOlderJobShortUnlessItIsACandidate(t *testing.T) {
	for name, wrap := range wrappers {
		client, shutDown := closable(t)
		err := wrappers["Once"](client, "job", func(context.Context, *Grant) error {
			_ = wrap(client, "k", func(ctx context.Context, _ *Grant) error { shutDown(); <-ctx.Done(); return nil })
			return nil
		})
		equal(t, errors.Is(err, ErrClosed), name != "Lead")
	}
}

func TestALockFromDuringACloseIsToldToStopAfterTheLastJob(t *testing.T) {
	client, shutDown := closable(t)
	var late *Lock
	options := LockOptions{Advisory: true, Quarantine: true, Reentrant: true}
	check(t, wrappers["Once"](client, "job", func(ctx context.Context, _ *Grant) (err error) {
		shutDown()
		late, err = client.Lock(context.WithoutCancel(ctx), "k", options)
		check(t, err)
		return client.WithLock(late.Context(), "k", options, func(ctx context.Context, _ *Lock) error {
			equal(t, isClosed(ctx.Done()), false)
			return nil
		})
	}))
	<-late.Context().Done()
	_, err := client.Lock(background, "other", fenced)
	is(t, err, ErrClosed)
	check(t, late.Unlock(background))
}

func TestAJobCallFromAPoolFailsInTimeForTheOuterJobToStop(t *testing.T) {
	client, shutDown := closable(t)
	client.stopTime = windUpTime
	is(t, wrappers["Once"](client, "job", func(context.Context, *Grant) error {
		shutDown()
		_, err := client.Once(background, Job{Key: "inner", Slot: "v1"}, nil)
		is(t, err, ErrClosed)
		check(t, client.jobsEnded.Err())
		return nil
	}), ErrClosed)
}

func TestALeadersRejectedJobWaitsForTheRunningJob(t *testing.T) {
	first, key := cluster(t)
	other, rejected := connect(t, Config{}), make(chan error, 1)
	check(t, wrappers["Once"](first, key, func(context.Context, *Grant) error {
		go func() {
			rejected <- wrappers["Lead"](first, key+"leader", func(ctx context.Context, _ *Grant) error {
				_, err := first.Once(ctx, Job{Key: key, Slot: "v1"}, nil)
				return err
			})
		}()
		awaitWaiters(t, other, key, 1)
		beginClose(first)
		awaitWaiters(t, other, key, 0)
		equal(t, len(rejected), 0)
		return nil
	}))
	is(t, <-rejected, ErrClosed)
}
