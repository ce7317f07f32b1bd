package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"
)

const lockSetMax = 64

// A LockSet names 1 to 64 keys for [Client.LockAll] or [Client.TryLockAll]. Set either Resources or Advisory, but not
// both.
type LockSet struct {
	// Resources maps each key to the resource that the key protects. Give each key a different resource, because the
	// cluster reports two keys for one resource as a conflict. The client logs a warning for the first such set.
	Resources map[string]string
	// Advisory lists keys to take as advisory locks, whose fences no resource checks.
	Advisory []string
	// Shared requests a shared lock on each key, which other shared holders can hold at the same time.
	Shared bool
	// MaxHold is the maximum time to hold the locks, measured from the grant of the last key. After that time, the
	// context of the locks ends with [ErrLost], and the client then releases all keys. Zero means no limit.
	MaxHold time.Duration
	// Reentrant lets the set include keys that the caller already holds, as [LockOptions.Reentrant] does. MaxHold does
	// not apply to these keys. They were not acquired in the set's order, so two such calls can deadlock each other.
	Reentrant bool
	// Wait limits the total wait for other holders, as [LockOptions.Wait] does. Zero means no limit.
	Wait time.Duration
	// FenceAt is the resource that checks the fences, as in [LockOptions.FenceAt]. When all keys are held, the client
	// takes over with each fence, in the order of the keys.
	FenceAt FenceTarget
}

// Locks is a set of locks that are held together. The set is lost as soon as one of its locks is lost. Call
// [Locks.Unlock] even after a loss, to release the remaining locks.
type Locks struct {
	// ByKey maps each key to its lock, which has the key's fence.
	ByKey map[string]*Lock

	holds  []*Grant
	grants []*Grant // What the caller holds, including these locks.
	ctx    context.Context
	end    context.CancelCauseFunc
	client *Client
}

// LockAll acquires all keys in the set, or none of them. The clients in all languages acquire the keys one at a time in
// byte order, so two LockAll calls cannot deadlock each other.
//
// ctx limits the total wait. If the deadline of ctx passes while another caller holds a key, the error is a
// [*BusyError]. If one key is lost during the wait for a later key, LockAll releases all keys and starts again.
func (c *Client) LockAll(ctx context.Context, set LockSet) (*Locks, error) {
	return c.lockAll(ctx, set, true)
}

// TryLockAll acquires all keys in the set, or none of them, without joining any queue. If a key cannot be granted
// immediately, TryLockAll releases the keys that it has acquired and returns a [*BusyError].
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
			return nil, fmt.Errorf("palisade: the resource of %q is empty; hint: name what the key protects",
				unhinted(key))
		}
	}
	return keys, cmp.Or(checkMaxHold(set.MaxHold), checkFenceAt(set.FenceAt))
}

func (c *Client) lockAll(ctx context.Context, set LockSet, queues bool) (*Locks, error) {
	keys, err := set.keys()
	if err != nil {
		return nil, err
	}
	c.warnOfSharedResource(set)
	w := wish{queues: queues, until: endOfWait(set.Wait), stopping: c.blocks.signal}
	for round := 0; ; round++ {
		ls := &Locks{ByKey: map[string]*Lock{}, grants: validGrants(ctx), client: c}
		ls.ctx, ls.end = context.WithCancelCause(context.Background())
		// Starting again cannot bring back a key that the caller held before.
		if err := ls.reenter(ctx, c, set, keys); err != nil {
			_ = ls.Unlock(ctx)
			return nil, err
		}
		reentered := len(ls.holds)
		if err = ls.take(ctx, c, set, keys, w); err == nil {
			c.limitHolds(set.MaxHold, ls.end, ls.holds[reentered:]...)
			grants := make([]*Grant, len(keys))
			for i, key := range keys {
				grants[i] = ls.ByKey[key].Grant
			}
			if err := c.handOver(ctx, set.FenceAt, grants...); err != nil {
				return nil, err
			}
			return ls, nil
		}
		limit := c.releaseTime
		if set.Wait != 0 {
			limit = min(limit, time.Until(w.until.Add(grace)))
		}
		_ = ls.unlockWithin(ctx, limit) // The releases go on in the background.
		if !errors.Is(err, ErrLost) || ctx.Err() != nil {
			return nil, err
		}
		if !pause(ctx, round) {
			return nil, context.Cause(ctx)
		}
	}
}

func (c *Client) warnOfSharedResource(set LockSet) {
	seen := make(map[string]bool, len(set.Resources))
	for _, resource := range set.Resources {
		if seen[resource] {
			c.resourceWarning.Do(func() {
				c.proxies.log(slog.LevelWarn, "several keys of a set protect the same resource, "+
					"which cannot compare their fences; hint: give each key its own resource", "resource", resource)
			})
		}
		seen[resource] = true
	}
}

func (set LockSet) options(key string) LockOptions {
	return LockOptions{Resource: set.Resources[key], Advisory: len(set.Advisory) > 0, Shared: set.Shared}
}

// reenter adds a level of each key that the caller holds.
func (ls *Locks) reenter(ctx context.Context, c *Client, set LockSet, keys []string) error {
	if !set.Reentrant {
		return nil
	}
	for _, key := range keys {
		if lock, err := c.reenter(ctx, key, set.options(key)); err != nil {
			return err
		} else if lock != nil {
			ls.add(lock)
		}
	}
	return nil
}

// take locks the other keys in order, and stops as soon as one key is lost.
func (ls *Locks) take(ctx context.Context, c *Client, set LockSet, keys []string, w wish) error {
	ctx, _, cancel := within(ctx, ls.ctx)
	defer cancel()
	for _, key := range keys {
		if ls.ByKey[key] != nil {
			continue
		}
		w.key = key
		lock, err := c.acquire(ctx, w, set.options(key))
		if err != nil {
			return err
		}
		ls.add(lock)
		ls.grants, w.earlier = append(ls.grants, lock.Grant), append(w.earlier, lock.Grant)
	}
	return ls.Err()
}

func (ls *Locks) add(lock *Lock) {
	ls.ByKey[lock.Key], ls.holds = lock, append(ls.holds, lock.Grant)
	context.AfterFunc(lock.ctx, func() { ls.end(context.Cause(lock.ctx)) })
}

// Context returns a context that ends as soon as one of the locks is lost or released, or [Client.Close] gives its
// signal. After the context has ended, [context.Cause] returns the same error as [Locks.Err].
func (ls *Locks) Context() context.Context {
	return leaseContext{ls.ctx, func() { _ = ls.Err() }, ls.grants}
}

// Err returns nil while all locks are valid. Afterwards, Err returns the error of the first lock that ended, which
// matches [ErrLost], [ErrReleased] or [ErrClosed].
func (ls *Locks) Err() error {
	for _, h := range ls.holds {
		if err := h.Err(); err != nil {
			ls.end(err)
		}
	}
	return context.Cause(ls.ctx)
}

// Remaining returns how long all locks stay valid without another renewal, or 0 if one of the locks has ended.
func (ls *Locks) Remaining() time.Duration {
	left := never
	for _, h := range ls.holds {
		left = min(left, h.Remaining())
	}
	return left
}

// Unlock ends the set's context, and unlocks all keys as [Lock.Unlock] does. It waits at most 10 s in total.
func (ls *Locks) Unlock(ctx context.Context) error {
	return ls.unlockWithin(ctx, ls.client.releaseTime)
}

func (ls *Locks) unlockWithin(ctx context.Context, limit time.Duration) error {
	var failure error
	if err := ls.Err(); err == ErrClosed {
		failure = errStopped
	} else if !errors.Is(err, ErrReleased) {
		failure = err
	}
	ls.end(ErrReleased)
	return cmp.Or(failure, releaseAll(ctx, limit, ls.holds))
}

// releaseAll starts all releases before it awaits the first, so that they travel together.
func releaseAll(ctx context.Context, limit time.Duration, holds []*Grant) (failure error) {
	for _, h := range holds {
		h.leave()
	}
	end := time.Now().Add(limit)
	for _, h := range holds {
		failure = cmp.Or(failure, h.releaseWithin(ctx, time.Until(end)))
	}
	return failure
}
