package palisade

import (
	"context"
	"errors"
	"slices"
)

// leaseKey asks a context for the leaseContext from which it is derived.
type leaseKey struct{}

// A leaseContext reads the clock at each question. After a pause of the process, a timer may fire too late. It also
// counts the reads through which work can learn of a close.
type leaseContext struct {
	context.Context
	check  func()
	hold   *Hold
	grants []*Grant
}

// eachHold visits the holds whose signal the context can carry.
func (c leaseContext) eachHold(visit func(*Hold)) {
	visit(c.hold)
	for _, g := range c.grants {
		if g.Hold != c.hold && c.hold.sharesSignalWith(g) {
			visit(g.Hold)
		}
	}
}

func (c leaseContext) countRead() { c.eachHold(func(h *Hold) { h.reads.Add(1) }) }

func (c leaseContext) Done() <-chan struct{} {
	c.countRead()
	c.check()
	return c.Context.Done()
}

func (c leaseContext) Err() error {
	c.check()
	err := c.Context.Err()
	if err != nil {
		c.countRead()
	}
	return err
}

// Value is how older releases of [context.Cause] ask.
func (c leaseContext) Value(key any) any {
	switch c.check(); key {
	case grantsKey{}:
		return c.grants
	case leaseKey{}:
		return c
	}
	value := c.Context.Value(key)
	if _, isForCause := value.(context.Context); isForCause {
		c.countRead()
	}
	return value
}

// sharesSignalWith is false for a hold that was acquired during a close, under a grant from before the close.
func (h *Hold) sharesSignalWith(outer *Grant) bool {
	return h.stopping == outer.stopping || h.session.client != outer.session.client
}

func (h *Hold) isWatched() bool { return h.ownReads.Load() < h.reads.Load() }

// mayHaveSeenStop includes the enclosing grants, because work can use the context of an outer block.
func (h *Hold) mayHaveSeenStop() bool {
	return h.stopping.Err() != nil && (h.isWatched() || slices.ContainsFunc(h.grants, (*Grant).isWatched))
}

// A quietContext stands for a caller's context that ends exactly when its leaseContext does, but counts no reads.
type quietContext struct {
	context.Context // What the leaseContext wraps.
	check           func()
	values          context.Context // The caller's context, without its cancellation.
}

func (c quietContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c quietContext) Err() error {
	c.check()
	return c.Context.Err()
}

func (c quietContext) Value(key any) any {
	if key == (leaseKey{}) {
		return nil
	}
	if value := c.values.Value(key); value != nil {
		return value
	}
	forCause, _ := c.Context.Value(key).(context.Context)
	return forCause
}

// An operation is one call that the application makes. If a close makes the call fail, the caller may skip some of its
// work, and still return nil.
type operation struct {
	client  *Client
	ctx     context.Context
	lease   *leaseContext // Nil unless ctx hides the library's reads from this context.
	lastJob uint64        // The number of the newest job whose work can have made the call, or 0.
}

// begin returns the context that the library uses instead of ctx, so that its own reads do not count as the work's.
func (c *Client) begin(ctx context.Context) (context.Context, operation) {
	op := operation{client: c, ctx: ctx, lastJob: c.blocks.lastJob.Load()}
	if lease, has := ctx.Value(leaseKey{}).(leaseContext); has {
		// Only a read shows whether the caller has merely added values to the context.
		reads := lease.hold.reads.Load()
		if ctx.Done() == lease.Context.Done() && lease.hold.reads.Load() > reads {
			lease.eachHold(func(h *Hold) { h.ownReads.Add(1) })
			op.ctx, op.lease = quietContext{lease.Context, lease.check, context.WithoutCancel(ctx)}, &lease
		}
	}
	return op.ctx, op
}

// end must run before the caller gets the error.
func (op *operation) end(err *error) {
	if *err != nil && op.lease != nil && op.ctx.Err() != nil {
		op.lease.countRead()
	}
	if op.isFailedByClose(*err) && op.ctx.Value(candidateKey{}) == nil {
		op.client.blocks.cutJobsShort(op.lastJob)
	}
}

func (op *operation) isFailedByClose(err error) bool {
	return err != nil && op.client.stopping.Err() != nil &&
		(errors.Is(err, ErrClosed) || errors.Is(context.Cause(op.ctx), ErrClosed))
}
