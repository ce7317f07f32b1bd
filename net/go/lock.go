package palisade

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// LockOptions configures a lock. Set either Resource or Advisory, but not both.
type LockOptions struct {
	// Resource names what the lock protects, such as a database. That resource should check the lock's fence.
	Resource string
	// Advisory declares that no resource checks the fence. Use an advisory lock when running twice would waste work,
	// but do no damage.
	Advisory bool
	// Shared requests a shared lock, which other shared holders can hold at the same time.
	Shared bool
	// Of requests one free place in the pool (semaphore) that has this key, and gives the pool's size. [Lock.Place] is
	// the place that was granted. An existing pool keeps its size. The request fails if the pool has always had more
	// places than Of. For any other difference, the client logs a warning to [Config.Logger].
	Of int
	// MaxHold is the maximum time to hold the lock, measured from the grant. After that time, the lock's context ends
	// with [ErrLost], and the client then releases the key. Zero means no limit.
	MaxHold time.Duration
	// Reentrant lets a holder lock the same key again. If the call's context is derived from the context of a lock on
	// this key, the call returns the same grant without waiting. Each call returns its own level. Unlock every
	// level, in any order: the last Unlock releases the key. Only the MaxHold of the call that acquired the key applies.
	//
	// The call fails if Resource, Advisory or Of differ from the outer lock's options, or if the outer lock is shared
	// and this lock is exclusive.
	Reentrant bool
	// Wait limits the wait for another holder. Unlike a context's deadline, Wait does not cut a request short, so a free
	// key is granted however short Wait is. If the key stays held, the error is a [*BusyError]. If the cluster does not
	// respond, the call ends 2 s later than Wait. Zero means no limit, and a negative Wait has already passed.
	Wait time.Duration
	// Quarantine keeps the key locked if the session expires, until an operator frees the key. Use it for work that must
	// never run twice on a resource that cannot check a fence. Unlock releases the key as usual, and so does the end of
	// a callback. If [Client.Close] gives up waiting for that release, it leaves the key to quarantine.
	//
	// The call fails if MaxHold is set too, or if it would re-enter a lock without Quarantine.
	Quarantine bool
	// FenceAt is the resource that checks the fence, such as [Postgres] or [Gate]. The client takes over there before
	// you get the lock, so the resource rejects all earlier holders. A re-entered lock does not take over twice at one
	// database or gate.
	//
	// If the takeover fails, the client releases the key, and the error is a [*TakeoverError]. The call's context and
	// MaxHold limit the takeover, but Wait does not.
	FenceAt FenceTarget
}

// A Lock is one grant of a lock. The lock is held until you call [Lock.Unlock], or until it is lost.
type Lock struct {
	// Grant provides the lock's fence and context, and its guarded writes.
	*Grant
	// Place is the number of the place in the pool, starting at 0. Place is meaningful only if the lock was requested
	// with [LockOptions.Of].
	Place int
}

// Lock acquires the lock on key. It waits in the key's queue until the lock is granted or ctx ends. ctx limits only the
// wait, not how long the lock is held. If the deadline of ctx passes while another caller holds the key, the error is a
// [*BusyError].
//
// The wait continues through outages, provided that the cluster has responded to this client at least once. Otherwise,
// Lock fails with [ErrUnavailable].
//
// Like a [sync.Mutex], a lock is not re-entrant by default: a goroutine that locks the same key twice blocks itself.
// See [LockOptions.Reentrant].
func (c *Client) Lock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	return c.lock(ctx, key, options, true)
}

// TryLock acquires the lock on key without joining the key's queue. If the lock cannot be granted immediately, the
// error is a [*BusyError]. If the cluster does not respond, the error matches [ErrUnavailable].
func (c *Client) TryLock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	return c.lock(ctx, key, options, false)
}

func (c *Client) lock(ctx context.Context, key string, options LockOptions, queues bool) (l *Lock, err error) {
	if options.Advisory == (options.Resource != "") {
		return nil, errors.New("palisade: a lock needs either Resource (the name of what it protects) or Advisory")
	}
	if err := cmp.Or(checkMaxHold(options.MaxHold), checkFenceAt(options.FenceAt)); err != nil {
		return nil, err
	}
	if options.Quarantine && options.MaxHold != 0 {
		return nil, errors.New("palisade: a lock with quarantine cannot have a MaxHold, which would free the key " +
			"under running work; hint: limit the work with a context's deadline")
	}
	c.blocks.addPending(1)
	defer c.blocks.addPending(-1)
	if options.Reentrant {
		l, err = c.reenter(ctx, key, options)
	}
	if l == nil && err == nil {
		w := wish{key: key, queues: queues, until: endOfWait(options.Wait), stopping: c.blocks.signal}
		l, err = c.acquire(ctx, w, options)
	}
	if err == nil {
		err = c.handOver(ctx, options.FenceAt, l.Grant)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// acquire asks the cluster for a lock.
func (c *Client) acquire(ctx context.Context, w wish, options LockOptions) (*Lock, error) {
	w.path, w.options, w.isShared, w.isPool = acquirePath, &options, options.Shared, options.Of != 0
	if w.session == nil { // The places of Share are not traced.
		w.trace = c.startWait(ctx, Claim{Key: w.key, IsPool: w.isPool})
	}
	grant, err := c.obtain(ctx, w)
	if c.endWait(ctx, w.trace, grant, err); err != nil {
		return nil, err
	}
	if grant.PoolSize != 0 {
		c.proxies.output().WarnContext(ctx, "palisade: the pool does not have the requested size",
			"key", w.key, "size", grant.PoolSize, "of", options.Of)
	}
	if grant.Conflict != nil {
		c.warnOfConflict(ctx, w.key, grant.Conflict)
	}
	grant.options = w.options
	c.limitHolds(options.MaxHold, nil, grant)
	return &Lock{grant, grant.place}, nil
}

// Unlock ends the lock's context, and releases the key unless another level of a re-entrant lock is still open.
//
// Unlock waits at most 10 s for the cluster to confirm the release. Without a confirmation, Unlock still returns nil,
// because the lock was valid until the call. If ctx ends first, Unlock returns an error. In both cases, the release
// continues in the background.
//
// The error matches [ErrLost] if the lock was lost before the release, or if [Client.Close] had given its signal. It is
// safe to call Unlock more than once.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.release(ctx)
}

// A Leadership is one period as the leader of an election. The leadership lasts until you call [Leadership.Resign], or
// until it is lost. The embedded [Grant] provides the fence, the context and guarded writes.
type Leadership struct{ *Grant }

// Campaign joins the election that has this key, and waits until the caller becomes the leader or ctx ends. While the
// caller leads, other clients can read value with [Reader.Leader].
//
// ctx limits only the wait. If the deadline of ctx passes while another candidate leads, the error is a [*BusyError].
// To campaign again automatically after each loss, use [Client.Lead].
func (c *Client) Campaign(ctx context.Context, key, value string) (*Leadership, error) {
	return c.CampaignWith(ctx, key, value, CampaignOptions{})
}

// TryCampaign makes the caller the leader of the election that has this key, without waiting. If the election already
// has a leader, the error is a [*BusyError]. While the caller leads, other clients can read value with [Reader.Leader].
func (c *Client) TryCampaign(ctx context.Context, key, value string) (*Leadership, error) {
	return c.CampaignWith(ctx, key, value, CampaignOptions{NoWait: true})
}

// CampaignOptions configures [Client.CampaignWith].
type CampaignOptions struct {
	// MaxHold is the maximum duration of the leadership, as in [LockOptions.MaxHold].
	MaxHold time.Duration
	// Wait limits the wait for another leader, as [LockOptions.Wait] does. Zero means no limit.
	Wait time.Duration
	// NoWait makes the call return a [*BusyError] immediately if the election already has a leader.
	NoWait bool
	// FenceAt is the resource that checks the leader's fence, as in [LockOptions.FenceAt].
	FenceAt FenceTarget
}

// CampaignWith is [Client.Campaign] with options.
func (c *Client) CampaignWith(
	ctx context.Context, key, value string, options CampaignOptions,
) (*Leadership, error) {
	if err := cmp.Or(checkMaxHold(options.MaxHold), checkFenceAt(options.FenceAt)); err != nil {
		return nil, err
	}
	grant, err := c.obtain(ctx, wish{
		path: campaignPath, key: key, fields: &fields{Key: new(text(key)), value: valueOf(value)},
		queues: !options.NoWait, until: endOfWait(options.Wait), stopping: c.blocks.signal,
	})
	if err != nil {
		return nil, err
	}
	c.limitHolds(options.MaxHold, nil, grant)
	if err := c.handOver(ctx, options.FenceAt, grant); err != nil {
		return nil, err
	}
	return &Leadership{grant}, nil
}

// Proclaim replaces the value that other clients read for this leader. The error matches [ErrLost] if the leadership
// has been lost.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	return l.writeWhileValid(ctx, "/v1/elections/proclaim", &fields{Holds: l.ticket, value: valueOf(value)})
}

// Resign ends the leadership and its context, so that the next candidate can lead. It works as [Lock.Unlock] does.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.release(ctx)
}
