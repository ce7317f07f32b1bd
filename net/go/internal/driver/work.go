package main

import (
	"cmp"
	"context"
	"errors"

	"palisade.invalid/palisade"
)

// work runs a candidate, a wrapped function or a job.
func (t *thing) work(client *palisade.Client, c command) {
	defer close(t.ended)
	var err error
	switch c.Op {
	case "lead":
		candidate := palisade.Candidate{Key: c.Key, Value: c.value(), MaxHold: c.maxHold()}
		candidate.OnElected = func(ctx context.Context, leadership *palisade.Leadership) error {
			return t.body(ctx, client, leadership.Grant, c.Work)
		}
		err = client.Lead(t.ctx, candidate)
	case "wrap":
		locking := palisade.Locking[string]{Key: func(key string) (string, palisade.LockOptions) {
			return key, palisade.LockOptions{Resource: "test://" + key, Quarantine: c.Quarantine}
		}}
		_, err = palisade.Locked(client, locking, func(ctx context.Context, lock *palisade.Lock, _ string) (any, error) {
			return nil, t.body(ctx, client, lock.Grant, "steered")
		})(t.ctx, c.Key)
	default:
		job := palisade.Job{Key: c.Key, Slot: c.Slot, MaxHold: c.maxHold()}
		_, err = client.Once(t.ctx, job, func(ctx context.Context, run *palisade.Run) error {
			if c.Blind {
				ctx = context.WithoutCancel(ctx)
			}
			return t.body(ctx, client, run.Grant, "steered")
		})
	}
	t.update(err, func() {})
}

func (t *thing) body(ctx context.Context, client *palisade.Client, grant *palisade.Grant, kind string) error {
	ending := make(chan string, 1)
	t.update(nil, func() { t.elections, t.lastFence, t.ending = t.elections+1, grant.Fence, ending })
	if kind == "return" {
		return nil
	}
	var how string
	select {
	case how = <-ending:
	case <-ctx.Done():
		if t.update(nil, func() { t.isTold = true }); kind == "steered" {
			how = <-ending
		}
	}
	switch how {
	case "fail":
		return errors.New("the work fails")
	case "stop":
		return cmp.Or(ctx.Err(), context.Canceled)
	case "cancel":
		t.cancel()
	case "close":
		_ = client.Close()
	case "write":
		_, err := client.Set(context.WithoutCancel(ctx), grant.Key, "written")
		return err
	case "read":
		_, err := client.IsLocked(context.Background(), grant.Key)
		return err
	}
	return nil
}

func (t *thing) finish(how string) {
	t.update(nil, func() {
		select {
		case t.ending <- how:
		default:
		}
	})
}

// onLost has no way to fail but to return, because a panic would end the process.
func (t *thing) onLost(how string) {
	if how == "" {
		return
	}
	ctx := t.hold.Context()
	context.AfterFunc(ctx, func() {
		if t.update(nil, func() { t.isTold = errors.Is(context.Cause(ctx), palisade.ErrLost) }); how == "block" {
			select {}
		}
	})
}
