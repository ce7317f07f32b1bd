package palisade

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// A Tracer is called when a lock or a job begins to wait, and returns nil to ignore that call. Elections, [Client.Share]
// and re-entered locks are not traced. The client logs a panic of a Tracer or its [Trace], and continues.
type Tracer func(ctx context.Context, claim Claim) *Trace

// A Claim tells a [Tracer] what a call asks for.
type Claim struct {
	Key           string // As the caller gave it.
	IsJob, IsPool bool   // For [Client.Once], and for a lock with [LockOptions.Of].
}

// A Trace observes one wait, and the hold that follows a grant. Each function is optional, and is called at most once.
type Trace struct {
	// NeedsHolder makes even a short wait learn its holder, which costs that wait another request.
	NeedsHolder bool
	// EndWait gets the call's context, the first holder that the wait has met, if any, and the grant or the error. If
	// both grant and err are nil, the job's slot is done.
	EndWait func(ctx context.Context, grant *Grant, met *Holder, err error)
	// EndHold gets the time of the release or the loss. loss is nil after a release.
	EndHold func(at time.Time, loss error)
}

// A trace is nil for a call that nobody observes.
type trace struct {
	*Trace
	met     atomic.Pointer[Holder]
	holdEnd sync.Once
}

func (c *Client) startWait(ctx context.Context, claim Claim) *trace {
	if c.tracer != nil {
		defer c.containPanic()
		if t := c.tracer(ctx, claim); t != nil {
			return &trace{Trace: t}
		}
	}
	return nil
}

func (c *Client) containPanic() {
	if cause := recover(); cause != nil {
		c.proxies.log(slog.LevelWarn, "the tracer has panicked", "error", cause)
	}
}

func (t *trace) meet(holder Holder) {
	if t != nil && holder.Epoch != 0 {
		t.met.CompareAndSwap(nil, new(holder))
	}
}

func (c *Client) endWait(ctx context.Context, t *trace, g *Grant, err error) {
	if t == nil {
		return
	}
	defer c.containPanic()
	met := t.met.Load()
	if g != nil && met != nil && met.Epoch == g.Epoch {
		met = nil // The first news for this caller in the local queue was its own grant.
	}
	if t.EndWait != nil {
		t.EndWait(ctx, g, met, err)
	}
	if g != nil && t.EndHold != nil {
		g.prepareWrites()
		g.trace = t
		// A release is reported by its caller, who learns whether the key was still held.
		context.AfterFunc(g.held, func() {
			if g.ended() != ErrReleased {
				g.endTrace(time.Now(), nil)
			}
		})
	}
}

// endTrace gets the outcome of a release. It does nothing while a level is open.
func (ls *levels) endTrace(at time.Time, outcome error) {
	if ls.trace == nil || ls.ended() == nil {
		return
	}
	if loss := ls.ended(); loss != ErrReleased {
		outcome = loss
	} else if !errors.Is(outcome, ErrLost) {
		outcome = nil
	}
	defer ls.session.client.containPanic()
	ls.trace.holdEnd.Do(func() { ls.trace.EndHold(at, outcome) })
}
