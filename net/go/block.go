package palisade

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// A block is a callback that runs under a grant: the work of WithLock, Locked, Once or Lead.
type block struct {
	hold *Hold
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

	jobs    map[*Hold]bool // The runs that have started, until their results are recorded.
	lastJob atomic.Uint64  // Runs are numbered from 1 in the order of their start.
	lastCut uint64         // A close has failed a call that the runs up to this number can have made.
	late    []*Hold        // The locks that were granted during a close. The wind-up drops those that have ended.
}

// run calls work as a block. The context of work ends with ctx, with the grant, and when a close tells it to stop.
// The caller must be pending until the grant is released.
func (g *Grant) run(ctx context.Context, work func(context.Context) error) error {
	c := g.session.client
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(ErrReleased)
	b := &block{g.Hold, stop}
	if !c.blocks.enter(b) {
		return ErrClosed
	}
	defer c.blocks.leave(b)
	// After the registration, so that either Close sees the block or the block sees Close.
	if g.stopping.Err() != nil {
		if g.options == nil || c.accepting.Err() != nil {
			return ErrClosed
		}
		stop(ErrClosed) // The lock is just older than the close. Failing its call would cut the running jobs short.
	}
	g.hasBlock.Store(true)
	check := func() {
		if err := g.Err(); err != nil {
			stop(err)
		}
	}
	defer context.AfterFunc(g.ctx, check)()
	err := work(leaseContext{ctx, check, g.Hold, g.grants})
	// Work that returns nil after it has seen the signal may be only half done.
	// A lock that the close has spared can still inherit the signal from its caller's context.
	inheritsStop := c.stopping.Err() != nil && context.Cause(ctx) == ErrClosed
	if err == nil && (g.mayHaveSeenStop() || (inheritsStop && g.isWatched())) {
		return ErrClosed
	}
	return err
}

// handle acquires a lock that the caller unlocks. A lock with quarantine is a block until then, because nothing else
// shows that its work has ended.
func (c *Client) handle(ctx context.Context, key string, options LockOptions, queues bool) (_ *Lock, err error) {
	ctx, op := c.begin(ctx)
	defer op.end(&err)
	l, err := c.lock(ctx, wish{key: key, queues: queues, stopping: c.accepting}, options)
	if err != nil || !l.options.Quarantine {
		return l, err
	}
	b := &block{l.Hold, func(error) {}} // The lock's context already ends at a close.
	l.hasBlock.Store(true)
	c.blocks.addPending(1)
	if !c.blocks.enter(b) {
		c.blocks.addPending(-1)
		return nil, ErrClosed
	}
	l.endBlock = sync.OnceFunc(func() {
		if l.mayHaveSeenStop() {
			c.blocks.cutJobsShort(op.lastJob)
		}
		c.blocks.leave(b)
		c.blocks.addPending(-1)
	})
	// A lock that is lost before the close may never be unlocked, and the close cannot free its key.
	context.AfterFunc(l.ctx, func() {
		if l.stopping.Err() == nil {
			l.endBlock()
		}
	})
	return l, nil
}

// explainStop adds [ErrClosed] to the error of work that Close has told to stop, which is often just "canceled".
func (h *Hold) explainStop(err error) error {
	if err == nil || h.stopping.Err() == nil || errors.Is(err, ErrClosed) {
		return err
	}
	return errors.Join(err, ErrClosed)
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

// get returns a context that ends with held or with stopping.
func (s *stopSignal) get(held, stopping context.Context) context.Context {
	s.once.Do(func() {
		var release func()
		s.ctx, _, release = within(held, stopping)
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

// startJob returns the number of a new run, or false during a close.
func (c *Client) startJob(g *Grant) (uint64, bool) {
	c.blocks.mu.Lock()
	defer c.blocks.mu.Unlock()
	if c.stopping.Err() != nil {
		return 0, false
	}
	c.blocks.jobs[g.Hold] = true
	return c.blocks.lastJob.Add(1), true
}

func (c *Client) endJob(g *Grant) {
	c.blocks.mu.Lock()
	delete(c.blocks.jobs, g.Hold)
	c.blocks.mu.Unlock()
	if c.stopping.Err() != nil {
		c.stopWork()
	}
}

func (bs *openBlocks) anyIsJob(grants []*Grant) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return slices.ContainsFunc(grants, func(g *Grant) bool { return bs.jobs[g.Hold] })
}

func (bs *openBlocks) cutJobsShort(last uint64) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.lastCut = max(bs.lastCut, last)
}

func (bs *openBlocks) isCutShort(job uint64) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return job <= bs.lastCut
}

// spareIfLate takes locks that the caller is about to get. During a close, they may be steps of a running job, so their
// work is not told to stop while locks are accepted.
func (c *Client) spareIfLate(locks ...*Hold) {
	if c.stopping.Err() == nil {
		return
	}
	for _, h := range locks {
		h.stopping = c.accepting
	}
	c.blocks.mu.Lock()
	defer c.blocks.mu.Unlock()
	c.blocks.late = append(c.blocks.late, locks...)
}

// hasWatchedLateLock tells whether a job may have stopped for the signal of a lock that it took during the close.
func (bs *openBlocks) hasWatchedLateLock(job *Grant) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return slices.ContainsFunc(bs.late, func(h *Hold) bool {
		return h.mayHaveSeenStop() && slices.Contains(h.grants, job)
	})
}

// windUp stops the work that a close has spared, although a job is still running.
func (c *Client) windUp() {
	c.blocks.mu.Lock()
	c.blocks.late = slices.DeleteFunc(c.blocks.late, func(h *Hold) bool { return h.ctx.Err() != nil })
	c.refuse(ErrClosed)
	c.blocks.mu.Unlock()
	c.stopWork()
}

// stopWork fails waits, and tells blocks to stop. While locks are accepted, it spares their waits and the late locks.
func (c *Client) stopWork() {
	c.blocks.mu.Lock()
	defer c.blocks.mu.Unlock()
	if len(c.blocks.jobs) == 0 {
		c.endJobs(ErrClosed) // First, so that no acquisition is accepted in between.
	}
	c.beginStop(ErrClosed)
	for b := range c.blocks.running {
		if b.hold.stopping.Err() != nil {
			b.stop(ErrClosed)
		}
	}
}

// await waits until no call is pending or ctx ends.
func (bs *openBlocks) await(ctx context.Context) {
	settled := make(chan struct{})
	bs.mu.Lock()
	bs.settled = settled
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
		keys = append(keys, b.hold.key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
