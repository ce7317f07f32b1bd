package palisade

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// A block is a callback that runs under a grant: the work of WithLock, Locked, Once or Lead.
type block struct {
	key  string
	stop context.CancelCauseFunc
}

// openBlocks is what closing a client waits for.
type openBlocks struct {
	mu        sync.Mutex
	running   map[*block]bool
	pending   int           // Calls that have yet to release their key or record their result.
	settled   chan struct{} // Nil unless Close is waiting. Closed when no call is pending.
	isSealed  bool          // Close has stopped waiting.
	afterLast func()        // Finishes a Close that has given up on running blocks.
}

// run calls work as a block. The context of work ends with ctx, with the grant, and when the client begins to close.
// The caller must be pending until the grant is released.
func (g *Grant) run(ctx context.Context, work func(context.Context) error) error {
	c := g.session.client
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(ErrReleased)
	b := &block{g.key, stop}
	if !c.blocks.enter(b) {
		return ErrClosed
	}
	defer c.blocks.leave(b)
	// After the registration, so that either Close sees the block or the block sees Close.
	if c.stopping.Err() != nil {
		return ErrClosed
	}
	g.hasBlock.Store(true)
	check := func() {
		if err := g.Err(); err != nil {
			stop(err)
		}
	}
	defer context.AfterFunc(g.ctx, check)()
	err := work(leaseContext{ctx, check, g.grants})
	// Work that returns nil after it has seen the signal may be only half done.
	if err == nil && c.stopping.Err() != nil && maySeeStop(g.grants) {
		return ErrClosed
	}
	return err
}

// asHandle makes a lock with quarantine a block until Unlock, because nothing else shows that its work has ended.
func (c *Client) asHandle(l *Lock, err error) (*Lock, error) {
	if err != nil || !l.options.Quarantine {
		return l, err
	}
	b := &block{l.key, func(error) {}} // The lock's context already ends at a close.
	l.hasBlock.Store(true)
	c.blocks.addPending(1)
	if !c.blocks.enter(b) {
		c.blocks.addPending(-1)
		return nil, ErrClosed
	}
	l.endBlock = sync.OnceFunc(func() {
		c.blocks.leave(b)
		c.blocks.addPending(-1)
	})
	// A lock that is lost before the close may never be unlocked, and the close cannot free its key.
	context.AfterFunc(l.ctx, func() {
		if c.stopping.Err() == nil {
			l.endBlock()
		}
	})
	return l, nil
}

// explainStop adds [ErrClosed] to the error of work that Close has told to stop, which is often just "canceled".
func (c *Client) explainStop(err error) error {
	if err == nil || c.stopping.Err() == nil || errors.Is(err, ErrClosed) {
		return err
	}
	return errors.Join(err, ErrClosed)
}

// maySeeStop includes the enclosing grants, because work can use the context of an outer block.
func maySeeStop(grants []*Grant) bool {
	return slices.ContainsFunc(grants, func(g *Grant) bool { return g.isWatched.Load() })
}

// anyHasBlock tells whether a caller with these grants works for a block.
func anyHasBlock(grants []*Grant) bool {
	return slices.ContainsFunc(grants, func(g *Grant) bool { return g.hasBlock.Load() })
}

// A stopSignal is a context that can tell work to stop while its keys stay valid. It is made on first use.
type stopSignal struct {
	once sync.Once
	ctx  context.Context
}

// get returns a context that ends with held, or when the client begins to close.
func (s *stopSignal) get(held context.Context, c *Client) context.Context {
	s.once.Do(func() {
		var release func()
		s.ctx, _, release = within(held, c.stopping)
		context.AfterFunc(s.ctx, release)
	})
	return s.ctx
}

func (bs *openBlocks) addPending(count int) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.pending += count; bs.pending == 0 && bs.settled != nil {
		close(bs.settled)
		bs.settled = nil
	}
}

func (bs *openBlocks) enter(b *block) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if !bs.isSealed {
		bs.running[b] = true
	}
	return !bs.isSealed
}

func (bs *openBlocks) leave(b *block) {
	bs.mu.Lock()
	delete(bs.running, b)
	isLast := bs.isSealed && len(bs.running) == 0
	bs.mu.Unlock()
	if isLast {
		bs.afterLast() // In this goroutine, because the program may exit as soon as the block's call returns.
	}
}

// stop tells all blocks to stop, and waits until no call is pending or ctx ends.
func (bs *openBlocks) stop(ctx context.Context) {
	settled := make(chan struct{})
	bs.mu.Lock()
	bs.settled = settled
	for b := range bs.running {
		b.stop(ErrClosed)
	}
	bs.mu.Unlock()
	bs.addPending(0)
	select {
	case <-settled:
	case <-ctx.Done():
	}
}

// seal admits no further block, and returns the keys of the running blocks. The last of those will call afterLast.
func (bs *openBlocks) seal(afterLast func()) (keys []string) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.isSealed, bs.afterLast = true, afterLast
	for b := range bs.running {
		keys = append(keys, b.key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
