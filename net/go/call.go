package palisade

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A task is work for the cluster that goes on whether or not its caller still waits.
type task struct {
	done     chan struct{}
	err      error        // Set before done is closed.
	sleepers sync.RWMutex // A caller holds a read lock while it waits for done.
}

// awaitResumed is for a task that has ended. It returns when the callers that were blocked are running again.
func (t *task) awaitResumed() {
	t.sleepers.Lock()
	defer t.sleepers.Unlock()
}

// A call is a request on its way to its answer.
type call struct {
	request
	task
	answer reply       // Set before done is closed.
	then   func(*call) // If set: runs before done is closed, and may change the error.

	deadline time.Time // Of the caller's context, if it has one. Set before the call starts.

	isEnded atomic.Bool
	flight  atomic.Pointer[flight] // The latest that has carried it.
	unheard atomic.Int32           // How many attempts may have taken effect without the client hearing of it.
	tour    *tour                  // Only the flight that carries the call uses it.
}

// newCall returns a call that has already failed if the request cannot be encoded.
func newCall(r request) *call {
	c := &call{request: r, task: task{done: make(chan struct{})}}
	if err := c.encode(); err != nil {
		c.finish(nil, err)
	}
	return c
}

func (c *call) isOver() bool { return c.isEnded.Load() }

// finish gives the call its outcome, and tells whether that was the first.
func (c *call) finish(answer *reply, err error) bool {
	if c.isEnded.Swap(true) {
		return false
	}
	if c.err = err; answer != nil {
		c.answer = *answer
	}
	if c.then != nil {
		c.then(c)
	}
	close(c.done)
	return true
}

// abandon ends a call that has no answer yet. Other calls of its batch go on.
func (c *call) abandon(err error) {
	if c.finish(nil, err) {
		if f := c.flight.Load(); f != nil {
			f.notice(f.step)
		}
	}
}

// countSending is for calls that are about to be sent. Each is unheard until an answer shows that it had no effect.
func countSending(calls []*call) {
	for _, c := range calls {
		c.unheard.Add(1)
	}
}

// ask runs a call until it is answered, or ctx or life ends. Without a lane it has a request of its own.
func (ps *proxies) ask(ctx, life context.Context, in *lane, c *call) (*reply, error) {
	began := time.Now()
	c.sleepers.RLock()
	if ctx.Err() == nil && life.Err() == nil && !isClosed(c.closing) {
		c.deadline, _ = ctx.Deadline()
		ps.start(in, c)
		defer ps.retryInTime(ctx, began, c.wait)()
	}
	select {
	case <-c.done:
	case <-c.closing:
	case <-life.Done():
	case <-ctx.Done():
	}
	c.sleepers.RUnlock()
	if isClosed(c.done) {
		return &c.answer, c.err
	}
	if ctx.Err() == nil {
		c.abandon(cmp.Or(context.Cause(life), ErrClosed))
	} else {
		switch f := c.flight.Load(); {
		case ctx.Err() != context.DeadlineExceeded:
		case f != nil:
			f.notice(f.giveUp)
		case in != nil:
			in.hurry()
		}
		c.abandon(ps.unanswered(ctx, began.Add(c.wait))) // A proxy that holds a request as asked is not silent.
	}
	<-c.done
	return &c.answer, c.err
}

func (ps *proxies) start(in *lane, c *call) {
	if in != nil {
		in.add(c)
	} else {
		(&flight{ps: ps, calls: []*call{c}}).fly()
	}
}

// askFor runs a request that depends on no session, and decodes the answer.
func askFor[T any](ctx context.Context, ps *proxies, in *lane, r request) (T, error) {
	r.decode = decode[T]
	answer, err := ps.ask(ctx, context.Background(), in, newCall(r))
	result, _ := answer.result.(T)
	return result, err
}

// await waits for a task, or until ctx ends.
func (ps *proxies) await(ctx context.Context, t *task) error {
	if err := ps.awaitWithin(ctx, t, never); err != nil {
		return err
	}
	return t.err
}

// awaitWithin waits for a task, for at most the limit. It fails only if ctx ends first.
func (ps *proxies) awaitWithin(ctx context.Context, t *task, limit time.Duration) error {
	began := time.Now()
	t.sleepers.RLock()
	defer t.sleepers.RUnlock()
	defer ps.retryInTime(ctx, began, 0)()
	select {
	case <-t.done:
	case <-time.After(limit):
	case <-ctx.Done():
		return ps.unanswered(ctx, began)
	}
	return nil
}
