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

	stopping context.Context // Ends when a close tells the work under this level to stop.
	hasBlock atomic.Bool     // The work under this level is a block.
	reads    atomic.Int64    // How often a context under this key was asked for Done, or was found ended.
	ownReads atomic.Int64    // How many of those reads were the library's.
	signal   stopSignal
	endBlock func() // Nil except for a handle with quarantine.
}

// init makes h the first level of a key.
func (h *Hold) init(all *levels, s *session, key string, giveUp func() *task) {
	h.levels, h.stopping = all, s.client.stopping
	h.session, h.key, h.giveUp, h.first = s, key, giveUp, h
	h.ctx, h.end = context.WithCancelCause(s.ctx)
}

// Context returns a context that ends when the hold is lost or released. Do your work under this context. After the
// context has ended, [context.Cause] returns the same error as [Hold.Err].
//
// If the hold has quarantine, was passed to a callback, or was acquired under a callback's context, this context also
// ends with [ErrClosed] when [Client.Close] tells the work to stop. The hold stays valid while Close waits.
func (h *Hold) Context() context.Context {
	ctx := h.ctx
	if h.hasBlock.Load() || anyHasBlock(h.grants) {
		ctx = h.signal.get(ctx, h.stopping)
	}
	return leaseContext{ctx, func() { h.check() }, h, h.grants}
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
func (h *Hold) release(ctx context.Context) (err error) {
	ctx, op := h.session.client.begin(ctx)
	defer op.end(&err)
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
func (h *Hold) writeWhileValid(ctx context.Context, path string, content fields) (err error) {
	ctx, op := h.session.client.begin(ctx)
	defer op.end(&err)
	h.check()
	ctx, _, cancel := within(ctx, h.ctx)
	defer cancel()
	err = h.write(ctx, request{path: path, fields: content})
	if refused(err, "ticket_finished") != nil {
		if h.lose(errForced); errors.Is(err, ErrUnknownOutcome) {
			return &unknownOutcome{why: h.Err(), matches: []error{h.Err()}}
		}
		return h.Err()
	}
	return err
}
