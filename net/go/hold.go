package palisade

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"
)

// A Hold tracks whether the client still holds a key. Locks, leaderships, job runs and registrations all embed a Hold.
// A hold is valid until it is released or lost, and never becomes valid again.
type Hold struct {
	*levels // A hold is one level of its key.

	ctx    context.Context
	end    context.CancelCauseFunc
	grants []*Grant // What the caller holds, including this hold's key.

	hasBlock  atomic.Bool // The work under this level is a block.
	isWatched atomic.Bool // Work under this key has asked a context for Done, or has found it ended.
	signal    stopSignal
	endBlock  func() // Nil except for a handle with quarantine.
}

// init makes h the first level of a key.
func (h *Hold) init(all *levels, s *session, key string, giveUp func() *task) {
	h.levels = all
	h.session, h.key, h.giveUp, h.first = s, key, giveUp, h
	h.ctx, h.end = context.WithCancelCause(s.ctx)
}

// Context returns a context that ends when the hold is lost or released. Do your work under this context. After the
// context has ended, [context.Cause] returns the same error as [Hold.Err].
//
// If the hold has quarantine, was passed to a callback, or was acquired under a callback's context, this context also
// ends with [ErrClosed] as soon as [Client.Close] is called. The hold stays valid while Close waits for the work.
func (h *Hold) Context() context.Context {
	ctx := h.ctx
	if h.hasBlock.Load() || anyHasBlock(h.grants) {
		ctx = h.signal.get(ctx, h.session.client)
	}
	return leaseContext{ctx, func() { h.check() }, h.grants}
}

// Err returns nil while the hold is valid. Afterwards, the error matches [ErrLost], [ErrReleased] or [ErrClosed].
//
// Err sends no request. It checks the clock on every call, so it reports an expired lease even if the process has just
// resumed from a pause.
func (h *Hold) Err() error {
	h.check()
	return context.Cause(h.ctx)
}

// Remaining returns how long the hold stays valid if the session is not renewed again, or 0 if the hold has ended. Use
// this duration as the timeout of a write to the protected resource.
func (h *Hold) Remaining() time.Duration {
	left := h.check()
	if h.ctx.Err() != nil {
		return 0
	}
	return left
}

// release ends this level. After the last level, it waits for the cluster.
func (h *Hold) release(ctx context.Context) error {
	return h.releaseWithin(ctx, h.session.client.releaseTime)
}

// releaseWithin succeeds even if the cluster does not confirm in time, because the work has ended under a valid lease.
func (h *Hold) releaseWithin(ctx context.Context, limit time.Duration) error {
	told := h.leave()
	if err := context.Cause(h.ctx); !errors.Is(err, ErrReleased) {
		return err
	}
	if told == nil {
		return nil
	}
	s, ps, began := h.session, h.session.client.proxies, time.Now()
	if !ps.awaitWithin(ctx, told, limit) {
		return ps.unanswered(ctx, began)
	}
	if isClosed(told.done) {
		switch err := told.err; {
		case err == nil || (err != errForced && errors.Is(context.Cause(s.ctx), ErrClosed)):
			return nil
		// A session that ends before its lease was ended by an operator, possibly during the work.
		case err == errForced || !errors.Is(err, ErrLost) || !s.hasRunOut.Load():
			return err
		}
	}
	ps.log(slog.LevelWarn, "the release is not confirmed, so the key may stay held until the cluster is back",
		"key", h.key, "error", ps.failures())
	return nil
}

// write makes one write of the key at a time, so that the writes take effect in order.
func (h *Hold) write(ctx context.Context, r request) error {
	h.mu.Lock()
	if h.writing == nil {
		h.writing = make(chan struct{}, 1)
	}
	h.mu.Unlock()
	began := time.Now()
	select {
	case h.writing <- struct{}{}:
	case <-ctx.Done():
		return h.session.client.proxies.unanswered(ctx, began)
	}
	defer func() { <-h.writing }()
	return h.session.write(ctx, r)
}

// writeWhileValid is write, for as long as the hold lasts.
func (h *Hold) writeWhileValid(ctx context.Context, path string, content fields) error {
	h.check()
	ctx, _, cancel := within(ctx, h.ctx)
	defer cancel()
	err := h.write(ctx, request{path: path, fields: content})
	if refused(err, "ticket_finished") != nil {
		if h.lose(errForced); errors.Is(err, ErrUnknownOutcome) {
			return &unknownOutcome{why: h.Err(), matches: []error{h.Err()}}
		}
		return h.Err()
	}
	return err
}

// A leaseContext reads the clock at each question. After a pause of the process, a timer may fire too late.
type leaseContext struct {
	context.Context
	check  func()
	grants []*Grant
}

func (c leaseContext) markWatched() {
	for _, g := range c.grants {
		g.isWatched.Store(true)
	}
}

func (c leaseContext) Done() <-chan struct{} {
	c.markWatched()
	c.check()
	return c.Context.Done()
}

func (c leaseContext) Err() error {
	c.check()
	err := c.Context.Err()
	if err != nil {
		c.markWatched()
	}
	return err
}

// Value is how older releases of [context.Cause] ask.
func (c leaseContext) Value(key any) any {
	if c.check(); key == (grantsKey{}) {
		return c.grants
	}
	value := c.Context.Value(key)
	if _, isForCause := value.(context.Context); isForCause {
		c.markWatched()
	}
	return value
}
