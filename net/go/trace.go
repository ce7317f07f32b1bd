package palisade

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// A Tracer observes the locks and jobs of a client, but not its elections, [Client.Share] or re-entered locks. The
// module palisadeotel has a Tracer for OpenTelemetry. The client logs a panic of a Tracer or a [Trace], and continues.
type Tracer interface {
	// StartWait gets the context of a call that asks for a key. It returns nil to ignore the call.
	StartWait(ctx context.Context, claim Claim) Trace
}

// A Claim tells a [Tracer] what a call asks for.
type Claim struct {
	// Key is the key as the caller gave it.
	Key string
	// IsJob is true for [Client.Once], and IsPool for a lock with [LockOptions.Of].
	IsJob, IsPool bool
}

// A Trace observes one wait, and the hold that follows a grant. The client calls each method at most once, in order.
type Trace interface {
	// NeedsHolder reports whether even a short wait must learn its holder, which costs that wait another request.
	NeedsHolder() bool
	// EndWait gets the call's context, the first holder that the wait has met, if any, and the grant or the error. If
	// both grant and err are nil, the job's slot is done. A grant begins the hold.
	EndWait(ctx context.Context, grant *Grant, met *Holder, err error)
	// EndHold gets the time of the release or the loss. loss is nil after a release.
	EndHold(at time.Time, loss error)
}

// A trace keeps a [Trace] from harming a lock. It is nil for a call that nobody observes.
type trace struct {
	Trace
	ps         *proxies
	wantsFirst bool                   // The result of NeedsHolder.
	met        atomic.Pointer[Holder] // The first holder that the wait has met.
	heldUntil  time.Time              // Under the mutex of the levels.
	holdEnd    sync.Once
}

func (c *Client) startWait(ctx context.Context, claim Claim) (t *trace) {
	if c.tracer == nil {
		return nil
	}
	defer c.proxies.containPanic()
	if observer := c.tracer.StartWait(ctx, claim); observer != nil {
		t = &trace{Trace: observer, ps: c.proxies}
		t.wantsFirst = observer.NeedsHolder()
	}
	return t
}

func (ps *proxies) containPanic() {
	if cause := recover(); cause != nil {
		ps.log(slog.LevelWarn, "the tracer has panicked", "error", cause)
	}
}

func (t *trace) meet(holder Holder) {
	if t != nil && holder.Epoch != 0 {
		t.met.CompareAndSwap(nil, new(holder))
	}
}

func (t *trace) endWait(ctx context.Context, g *Grant, err error) {
	if t == nil {
		return
	}
	defer t.ps.containPanic()
	met := t.met.Load()
	if g != nil {
		defer g.watchHold(t) // Afterwards, or a loss could end the hold before it has begun.
		if met != nil && met.Epoch == g.Epoch {
			met = nil // The first news for this caller in the local queue was its own grant.
		}
	}
	t.EndWait(ctx, g, met, err)
}

func (ls *levels) watchHold(t *trace) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.trace = t; ls.cause != nil {
		ls.stopTraceLocked()
	}
}

// stopTraceLocked leaves the report of a release to the caller, who learns whether the key was still held. A loss is
// reported in the background, because a tracer that blocks must hold up no renewal.
func (ls *levels) stopTraceLocked() {
	if ls.trace == nil {
		return
	}
	if ls.trace.heldUntil = time.Now(); ls.cause != ErrReleased {
		go ls.endTrace(nil)
	}
}

// endTrace gets the outcome of a release. It does nothing while a level is open.
func (ls *levels) endTrace(outcome error) {
	ls.mu.Lock()
	t, loss := ls.trace, ls.endedLocked()
	if t == nil || loss == nil {
		ls.mu.Unlock()
		return
	}
	at := cmp.Or(t.heldUntil, time.Now())
	ls.mu.Unlock()
	if loss == ErrReleased {
		if loss = nil; errors.Is(outcome, ErrLost) {
			loss = outcome
		}
	}
	defer t.ps.containPanic()
	t.holdEnd.Do(func() { t.EndHold(at, loss) })
}
