package palisade

import (
	"context"
	"maps"
	"runtime"
	"slices"
	"strings"
)

// A term is a candidate's work under one leadership. Closing the client waits for that work.
type term struct {
	*Leadership
	goroutine string        // The one that runs the work.
	returned  chan struct{} // Closed when the work has returned.
	hasClosed bool          // The work has called Close.
}

func newTerm(leadership *Leadership) *term {
	return &term{Leadership: leadership, goroutine: goroutineID(), returned: make(chan struct{})}
}

// run calls work, unless the client is closing.
func (t *term) run(ctx context.Context, work func(context.Context, *Leadership) error) error {
	c := t.session.client
	c.mu.Lock()
	c.terms[t] = true
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.terms, t)
		close(t.returned)
	}()
	// After the registration, so that either Close sees the term or the term sees Close.
	if err := context.Cause(c.stopping); err != nil {
		return err
	}
	var tell context.CancelCauseFunc
	t.notice, tell = context.WithCancelCause(t.ctx)
	defer context.AfterFunc(c.stopping, func() { tell(ErrClosed) })()
	ctx, cancel := t.under(ctx)
	defer cancel()
	return work(ctx, t.Leadership)
}

func (c *Client) runningTerms() []*term {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.terms))
}

// goroutineID lets a call recognize that it comes from inside a callback. Go names a goroutine only in a stack trace,
// which begins like "goroutine 7 [running]".
func goroutineID() string {
	var trace [32]byte
	id, _, _ := strings.Cut(strings.TrimPrefix(string(trace[:runtime.Stack(trace[:], false)]), "goroutine "), " ")
	return id
}
