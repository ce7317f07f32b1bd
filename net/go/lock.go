package palisade

import (
	"context"
	"errors"
	"time"
)

// LockOptions say what a lock is for. Set either Resource or Advisory.
type LockOptions struct {
	// Resource names what the lock protects, and what checks its fence.
	Resource string
	// Advisory says that nobody checks the fence, because running twice only wastes work.
	Advisory bool
	// Shared admits other shared holders at the same time.
	Shared bool
	// Of asks for any free one of so many places of the pool with this key. A pool that exists keeps its size: if that
	// is another, a warning goes to [Config.Logger].
	Of int
	// MaxHold is the longest hold, counted from the grant. After it the lock is lost: its context ends, and then the
	// key is released. The default is no limit.
	MaxHold time.Duration
	// Reentrant returns the same grant again if the call's context is derived from the context of a lock on this key.
	// The outermost lock releases the key, and only its MaxHold counts.
	Reentrant bool
}

// A Lock is held until Unlock, or until it is lost.
type Lock struct {
	*Grant
	// Place says which place of the pool this is, from 0, if it was asked for with [LockOptions.Of].
	Place int
}

// Lock waits in the key's queue until the lock is granted or ctx ends. If its deadline passes while another holds the
// key, the error is a [*BusyError]. Once the cluster has answered this client, no outage ends the wait. Like a
// [sync.Mutex], a lock is not re-entrant, unless you set [LockOptions.Reentrant].
func (c *Client) Lock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	return c.lock(ctx, key, options, true)
}

// TryLock is Lock, but returns a [*BusyError] where that would queue.
func (c *Client) TryLock(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	return c.lock(ctx, key, options, false)
}

func (c *Client) lock(
	ctx context.Context, key string, options LockOptions, queues bool, earlier ...*Grant,
) (*Lock, error) {
	if options.Advisory == (options.Resource != "") {
		return nil, errors.New("palisade: a lock needs either Resource (the name of what it protects) or Advisory")
	}
	if err := checkMaxHold(options.MaxHold); err != nil {
		return nil, err
	}
	if options.Reentrant {
		if inner, err := c.reenter(ctx, key, options); inner != nil || err != nil {
			return inner, err
		}
	}
	w := wish{path: "/v1/locks/acquire", key: key, queues: queues, isShared: options.Shared, isPool: options.Of != 0}
	w.earlier = earlier
	if options.Advisory {
		w.fields = w.fields.with("advisory", true)
	} else {
		w.fields = w.fields.with("resource", options.Resource)
	}
	if w.isShared {
		w.fields = w.fields.with("shared", true)
	}
	if w.isPool {
		w.fields = w.fields.with("of", options.Of)
	}
	grant, err := c.obtain(ctx, w)
	if err != nil {
		return nil, err
	}
	if grant.poolSize != 0 {
		c.proxies.output().WarnContext(ctx, "palisade: the pool does not have the requested size",
			"key", key, "size", grant.poolSize, "of", options.Of)
	}
	grant.options = &options
	c.limitHolds(options.MaxHold, nil, grant.Hold)
	return &Lock{grant, grant.place}, nil
}

// Unlock ends the lock's context and releases the key. ctx bounds only the wait for the cluster's answer: the release
// goes on in the background. The error matches [ErrLost] if the lock was lost first. Unlock may be called again.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.release(ctx)
}

// A Leadership lasts until Resign, or until it is lost.
type Leadership struct{ *Grant }

// Campaign waits until this client leads the election or ctx ends. Others read the value with [Reader.Leader].
func (c *Client) Campaign(ctx context.Context, key, value string) (*Leadership, error) {
	return c.campaign(ctx, key, value, true)
}

// TryCampaign is Campaign, but returns a [*BusyError] if the election has a leader.
func (c *Client) TryCampaign(ctx context.Context, key, value string) (*Leadership, error) {
	return c.campaign(ctx, key, value, false)
}

func (c *Client) campaign(ctx context.Context, key, value string, queues bool) (*Leadership, error) {
	content := fields{}.withValue(value)
	grant, err := c.obtain(ctx, wish{path: campaignPath, key: key, fields: content, queues: queues})
	if err != nil {
		return nil, err
	}
	return &Leadership{grant}, nil
}

// Proclaim replaces the leader's value.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	return l.writeWhileValid(ctx, "/v1/elections/proclaim", fields{}.with("holds", l.ticket).withValue(value))
}

// Resign lets the next candidate lead. It behaves as [Lock.Unlock] does.
func (l *Leadership) Resign(ctx context.Context) error {
	return l.release(ctx)
}
