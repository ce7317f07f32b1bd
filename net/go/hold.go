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
	session *session
	key     string
	ctx     context.Context
	end     context.CancelCauseFunc
	giveUp  func() *task  // Tells the cluster, once.
	writing chan struct{} // Full while a write may still take effect.
	isGiven atomic.Bool   // The application has it, and no longer waits for it.

	hasCallback atomic.Bool // Its work is a callback, which was given a context that names the grant.

	limit  atomic.Pointer[holdLimit] // Nil without a longest hold.
	outer  *Hold                     // Of a lock that was re-entered: the hold that releases the key.
	grants []*Grant                  // What the caller holds, including this hold.
}

func (h *Hold) init(s *session, key string, giveUp func() *task) {
	h.session, h.key, h.giveUp, h.writing = s, key, giveUp, make(chan struct{}, 1)
	h.ctx, h.end = context.WithCancelCause(s.ctx)
}

// Context returns a context that ends when the hold is lost or released. Do your work under this context. After the
// context has ended, [context.Cause] returns the same error as [Hold.Err].
func (h *Hold) Context() context.Context {
	return leaseContext{h.ctx, func() { h.check() }, h.grants}
}

// under returns the context of a callback, which ends with ctx and with the hold.
func (h *Hold) under(ctx context.Context) (_ context.Context, release func()) {
	h.hasCallback.Store(true)
	ctx, cancel := context.WithCancelCause(ctx)
	check := func() {
		if err := h.Err(); err != nil {
			cancel(err)
		}
	}
	stop := context.AfterFunc(h.ctx, check)
	return leaseContext{ctx, check, h.grants}, func() {
		stop()
		cancel(ErrReleased)
	}
}

// check reads the clock, and ends the hold if its time is over. It returns the time that is left.
func (h *Hold) check() time.Duration {
	left := h.session.remaining()
	if limit := h.limit.Load(); limit != nil && h.ctx.Err() == nil {
		left = min(left, limit.check())
	}
	return left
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

// stop ends the belief in the hold, and only then lets the cluster give the key to another.
func (h *Hold) stop(cause error) *task {
	h.session.remaining()
	h.end(cause)
	return h.giveUp()
}

// lose gives up a hold that is lost while its session lives on.
func (h *Hold) lose(cause error) {
	if h.outer != nil {
		h = h.outer
	}
	if h.session.remaining(); h.ctx.Err() == nil && h.key != "" {
		h.session.client.proxies.log(slog.LevelWarn, "lost a key", "key", h.key, "error", cause)
	}
	h.stop(cause)
}

func (h *Hold) release(ctx context.Context) error {
	h.check()
	told := h.stop(ErrReleased)
	if err := context.Cause(h.ctx); !errors.Is(err, ErrReleased) {
		return err
	}
	if h.outer != nil {
		return nil
	}
	return h.session.client.proxies.await(ctx, told)
}

// write makes one write at a time. One that was given up holds up the next until its ticket is finished, or it could
// arrive late and undo the next.
func (h *Hold) write(ctx context.Context, r request) error {
	s, ps := h.session, h.session.client.proxies
	began := time.Now()
	select {
	case h.writing <- struct{}{}:
	case <-ctx.Done():
		return ps.unanswered(ctx, began)
	}
	unfinished, err := s.write(ctx, r)
	finish := func() {
		_, _ = ps.ask(context.Background(), s.ctx, s.lane, s.newRelease(unfinished))
		<-h.writing
	}
	if unfinished == 0 || !s.client.routines.spawn(finish) {
		<-h.writing
	}
	return err
}

// writeWhileValid is write, for as long as the hold lasts.
func (h *Hold) writeWhileValid(ctx context.Context, path string, content fields) error {
	ctx, _, cancel := within(ctx, h.Context())
	defer cancel()
	err := h.write(ctx, request{path: path, fields: content})
	if refused(err, "ticket_finished") != nil {
		h.lose(errForced)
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

func (c leaseContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c leaseContext) Err() error {
	c.check()
	return c.Context.Err()
}

// Value is how older releases of [context.Cause] ask.
func (c leaseContext) Value(key any) any {
	if c.check(); key == (grantsKey{}) {
		return c.grants
	}
	return c.Context.Value(key)
}
