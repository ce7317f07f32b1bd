package palisade

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// A Hold tracks whether the client still holds a key. Locks, leaderships, job runs and registrations all embed a Hold.
// A hold is valid until it is released or lost, and never becomes valid again.
type Hold struct {
	*levels // A hold is one level of its key. Nil for a registration, which depends on no session.

	ttl    time.Duration // Only of a registration.
	ctx    context.Context
	end    context.CancelCauseFunc
	grants []*Grant // What the caller holds, including this hold's key.
	block  block    // Open while the program has this level of a grant.
}

// Context returns a context that ends when the hold is lost or released. Do your work under this context. After the
// context has ended, [context.Cause] returns the same error as [Hold.Err].
//
// The context of a lock, a run or a leadership also ends, with [ErrClosed], when [Client.Close] gives its signal.
func (h *Hold) Context() context.Context {
	return leaseContext{h.ctx, func() { h.check() }, h.grants}
}

// check also looks at the signal, which reaches the contexts of the blocks only one after another.
func (h *Hold) check() time.Duration {
	if h.levels == nil {
		return h.ttl
	}
	left := h.levels.check()
	if h.session.client.blocks.signal.Err() != nil {
		h.end(ErrClosed)
	}
	return left
}

// writeErr is Err for a write. After the signal, the key is still held, so that the work can save a checkpoint.
func (h *Hold) writeErr() error {
	if err := h.Err(); err != ErrClosed {
		return err
	}
	return h.ended()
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
// this duration as the timeout of a write to the protected resource. A valid registration always has the full TTL.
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
func (h *Hold) releaseWithin(ctx context.Context, limit time.Duration) (outcome error) {
	if h.trace != nil {
		defer func(at time.Time) { h.endTrace(at, outcome) }(time.Now())
	}
	told := h.leave()
	switch err := context.Cause(h.ctx); {
	case err == ErrClosed:
		_ = h.awaitRelease(ctx, told, limit) // The work has failed in any case.
		return errStopped
	case !errors.Is(err, ErrReleased):
		return err
	}
	return h.awaitRelease(ctx, told, limit)
}

func (h *Hold) awaitRelease(ctx context.Context, told *task, limit time.Duration) error {
	if told == nil {
		return nil
	}
	s, ps := h.session, h.session.client.proxies
	if err := ps.awaitWithin(ctx, told, limit); err != nil {
		return err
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
	ps.warnUnconfirmed(h.key)
	return nil
}

func (ps *proxies) warnUnconfirmed(key string) {
	ps.log(slog.LevelWarn, "the release is not confirmed, so the key may stay held until the cluster is back",
		"key", key, "error", ps.failures())
}

// write makes one write of the key at a time, so that the writes take effect in order.
func (h *Hold) write(ctx context.Context, r request) error {
	h.prepareWrites()
	began := time.Now()
	select {
	case h.writing <- struct{}{}:
	case <-ctx.Done():
		return h.session.client.proxies.unanswered(ctx, began)
	}
	defer func() { <-h.writing }()
	return h.session.write(ctx, r)
}

// writeWhileValid is write, for as long as the key is held.
func (h *Hold) writeWhileValid(ctx context.Context, path string, content *fields) error {
	if err := h.writeErr(); err != nil {
		return err
	}
	h.prepareWrites()
	ctx, _, cancel := within(ctx, h.held)
	defer cancel()
	err := h.write(ctx, request{path: path, fields: content})
	if refused(err, "ticket_finished") != nil {
		if h.lose(errForced); errors.Is(err, ErrUnknownOutcome) {
			return &unknownOutcome{why: h.writeErr(), matches: []error{h.writeErr()}}
		}
		return h.writeErr()
	}
	return err
}
