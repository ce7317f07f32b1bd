package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

const lockSetMax = 64

// A LockSet names up to 64 keys to lock together. Set either Resources or Advisory.
type LockSet struct {
	// Resources maps each key to the resource that it protects. Two keys for one resource are a resource conflict.
	Resources map[string]string
	// Advisory lists keys whose fences nobody checks.
	Advisory []string
	// Shared admits other shared holders of each key.
	Shared bool
	// MaxHold is as in [LockOptions], and counts from the last grant.
	MaxHold time.Duration
}

// Locks are held together. They are lost as soon as one of them is. Call Unlock even then, to release the others.
type Locks struct {
	// ByKey has the lock of each key, with its fence.
	ByKey map[string]*Lock

	holds  []*Hold
	grants []*Grant // What the caller holds, including these locks.
	ctx    context.Context
	end    context.CancelCauseFunc
}

// LockAll takes all keys or none. It takes them one by one in the order of their bytes, as the clients in all languages
// do, so two such calls cannot deadlock. ctx bounds the whole wait. If a key is lost while a later one is awaited,
// LockAll releases all and begins again.
func (c *Client) LockAll(ctx context.Context, set LockSet) (*Locks, error) {
	return c.lockAll(ctx, set, true)
}

// TryLockAll is LockAll, but returns a [*BusyError] where that would queue.
func (c *Client) TryLockAll(ctx context.Context, set LockSet) (*Locks, error) {
	return c.lockAll(ctx, set, false)
}

func (set LockSet) keys() ([]string, error) {
	if (len(set.Resources) == 0) == (len(set.Advisory) == 0) {
		return nil, errors.New("palisade: LockAll needs either Resources (the keys and their resources) or Advisory")
	}
	keys := slices.AppendSeq(slices.Clone(set.Advisory), maps.Keys(set.Resources))
	slices.Sort(keys)
	if keys = slices.Compact(keys); len(keys) > lockSetMax {
		return nil, fmt.Errorf("palisade: LockAll takes 1 to %d keys, not %d", lockSetMax, len(keys))
	}
	for key, resource := range set.Resources {
		if resource == "" {
			return nil, fmt.Errorf("palisade: the resource of %q is empty; hint: name what the key protects", key)
		}
	}
	return keys, checkMaxHold(set.MaxHold)
}

func (c *Client) lockAll(ctx context.Context, set LockSet, queues bool) (*Locks, error) {
	keys, err := set.keys()
	if err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		ls := &Locks{ByKey: map[string]*Lock{}, grants: validGrants(ctx)}
		ls.ctx, ls.end = context.WithCancelCause(context.Background())
		if err = ls.take(ctx, c, set, keys, queues); err == nil {
			c.limitHolds(set.MaxHold, ls.end, ls.holds...)
			return ls, nil
		}
		releasing, cancel := c.patient(ctx, false)
		_ = ls.Unlock(releasing) // The releases go on in the background.
		cancel()
		if !errors.Is(err, ErrLost) || ctx.Err() != nil {
			return nil, err
		}
		if !pause(ctx, round) {
			return nil, context.Cause(ctx)
		}
	}
}

// take locks the keys in order, and stops as soon as one of them is lost.
func (ls *Locks) take(ctx context.Context, c *Client, set LockSet, keys []string, queues bool) error {
	ctx, _, cancel := within(ctx, ls.ctx)
	defer cancel()
	for _, key := range keys {
		options := LockOptions{Resource: set.Resources[key], Advisory: len(set.Advisory) > 0, Shared: set.Shared}
		lock, err := c.lock(ctx, key, options, queues, ls.grants...)
		if err != nil {
			return err
		}
		ls.ByKey[key], ls.holds, ls.grants = lock, append(ls.holds, lock.Hold), append(ls.grants, lock.Grant)
		context.AfterFunc(lock.ctx, func() { ls.end(context.Cause(lock.ctx)) })
	}
	return ls.Err()
}

// Context ends as soon as one of the locks does. Its [context.Cause] is that which [Locks.Err] returns.
func (ls *Locks) Context() context.Context {
	return leaseContext{ls.ctx, func() { _ = ls.Err() }, ls.grants}
}

// Err is nil while all locks are valid, and then as [Hold.Err] of the first that has ended.
func (ls *Locks) Err() error {
	for _, h := range ls.holds {
		if err := h.Err(); err != nil {
			ls.end(err)
		}
	}
	return context.Cause(ls.ctx)
}

// Remaining is the least [Hold.Remaining] of the locks.
func (ls *Locks) Remaining() time.Duration {
	left := time.Duration(math.MaxInt64)
	for _, h := range ls.holds {
		left = min(left, h.Remaining())
	}
	return left
}

// Unlock releases all keys. It behaves as [Lock.Unlock] does.
func (ls *Locks) Unlock(ctx context.Context) error {
	var failure error
	if err := ls.Err(); !errors.Is(err, ErrReleased) {
		failure = err
	}
	ls.end(ErrReleased)
	// All releases start before the first is awaited, so that they travel together.
	for _, h := range ls.holds {
		h.stop(ErrReleased)
	}
	for _, h := range ls.holds {
		failure = cmp.Or(failure, h.release(ctx))
	}
	return failure
}
