package palisade

import (
	"context"
	"errors"
)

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

func (c leaseContext) Value(key any) any {
	if key == (grantsKey{}) {
		return c.grants
	}
	return c.Context.Value(key)
}

// handOver prepares grants for the program: each becomes a block, and takes over at its resource. If that fails or
// panics, handOver releases all grants.
func (c *Client) handOver(ctx context.Context, at FenceTarget, grants ...*Grant) (err error) {
	hasSucceeded := false
	defer func() {
		if hasSucceeded {
			return
		}
		// The resource can refuse a stale fence before the client knows of the loss. The release then shows the loss.
		if ended := releaseAll(ctx, c.releaseTime, grants); errors.Is(ended, ErrLost) && ended != errStopped {
			err = ended
		}
	}()
	for _, g := range grants {
		if !g.beginBlock() {
			return ErrClosed
		}
	}
	err = takeOver(ctx, at, grants...)
	hasSucceeded = err == nil
	return err
}

// beginBlock returns false after the signal.
func (g *Grant) beginBlock() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if ended := g.endedLocked(); ended != nil && g.endsBlocks(ended) {
		return true
	}
	g.block = block{hold: g.Hold, delaysSignal: g.getsGrace()}
	return g.session.client.blocks.enter(&g.block)
}

// getsGrace is false for work that lasts until it is told to stop.
func (g *Grant) getsGrace() bool { return g.options != nil && !g.isDealt }

// runAndLeave calls work as a block, and then starts the release of this level, even if work panics.
func (g *Grant) runAndLeave(ctx context.Context, work func(context.Context) error) error {
	blocks, b := g.session.client.blocks, &block{hold: g.Hold, isCallback: true, delaysSignal: g.getsGrace()}
	defer blocks.leave(b)
	defer g.leave()
	if !blocks.enter(b) {
		return ErrClosed
	}
	return g.run(ctx, work)
}

// run calls work under a context that ends with ctx or with the grant. Work that ends after the signal may be only half
// done, so it has failed whatever it returns.
func (g *Grant) run(ctx context.Context, work func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(ErrReleased)
	check := func() {
		if err := g.Err(); err != nil {
			stop(err)
		}
	}
	defer context.AfterFunc(g.ctx, check)()
	err := work(leaseContext{ctx, check, g.grants})
	if g.session.client.blocks.signal.Err() != nil && !errors.Is(err, errStopped) {
		return errors.Join(err, errStopped)
	}
	return err
}
