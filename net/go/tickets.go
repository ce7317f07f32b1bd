package palisade

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
)

var errForced = fmt.Errorf("%w: an operator released the lock by force; "+
	"hint: run `palisade describe` with the key to see who did it and why", ErrLost)

// start runs work as a task. The work must end with its session.
func (c *Client) start(work func() error) *task {
	t := &task{done: make(chan struct{})}
	finish := func(err error) {
		t.err = err
		close(t.done)
	}
	if !c.routines.spawn(func() { finish(work()) }) {
		finish(ErrClosed)
	}
	return t
}

// A claim is a ticket that asks for a key or holds it.
type claim struct {
	Hold
	turn      atomic.Pointer[turn] // Nil before the grant, because a caller can need several claims for one turn.
	shared    levels               // What Hold points to, in the same allocation.
	ticket    uint64
	releasing *call // Under the session's mutex.
	loss      error // If set: replaces errForced when a renewal reports the ticket lost.

	mayBeGranted bool // Its latest request may have arrived, and is not known to have queued it.
}

// record gives a claim its ticket. It is on record before it is sent, so a loss can overtake the grant.
func (s *session) record(c *claim, ticket uint64, key string) {
	c.ticket, c.levels = ticket, &c.shared
	c.session, c.key, c.giveUp, c.first = s, key, c.giveBack, &c.Hold
	c.ctx, c.end = context.WithCancelCause(s.ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claims[ticket] = c
}

// lose gives up a ticket whose key an operator has released. The client may have finished the ticket before.
func (s *session) lose(ticket uint64) {
	s.mu.Lock()
	c := s.claims[ticket]
	s.mu.Unlock()
	if c == nil {
		c = &claim{}
		s.record(c, ticket, "")
	}
	c.lose(cmp.Or(c.loss, errForced))
}

// forget drops a claim whose ticket is finished.
func (s *session) forget(ticket uint64) {
	s.mu.Lock()
	c := s.claims[ticket]
	delete(s.claims, ticket)
	s.mu.Unlock()
	if c != nil {
		c.endAll(ErrReleased)
		s.queues.leave(c.turn.Load())
	}
}

// forget does nothing for a nil claim.
func (c *claim) forget() {
	if c != nil {
		c.session.forget(c.ticket)
	}
}

// giveBack releases the ticket, once. The release goes on until it is answered, or dropClaims ends it.
func (c *claim) giveBack() *task {
	s := c.session
	s.mu.Lock()
	release, isFirst := c.releasing, c.releasing == nil
	if isFirst {
		release = s.newCall(request{path: releasePath, ticket: c.ticket, insists: true, isOverheld: c.overheld.Load()})
		release.then, c.releasing = released, release
		// The end of the session cannot replace this release: it would hide a loss, or leave the key in quarantine.
		if c.isGiven.Load() || c.hasQuarantine {
			s.client.blocks.addPending(1)
			release.then = func(release *call) {
				released(release)
				release.session.client.blocks.addPending(-1)
			}
		}
	}
	s.mu.Unlock()
	if !isFirst {
		return &release.task
	}
	if s.ctx.Err() != nil {
		release.abandon(context.Cause(s.ctx))
	} else {
		s.lane.add(release)
	}
	s.queues.leave(c.turn.Load())
	return &release.task
}

func released(release *call) {
	if release.answer.isForced {
		release.err = errForced
	}
	s := release.session
	if _, hasLapsed := release.err.(*lapse); hasLapsed && !s.keepsQuarantine(release.ticket) {
		s.abandoned.releaseAfterLapse(s.newRelease(release.ticket))
	}
	s.forget(release.ticket)
}

// keepsQuarantine tells whether a loss has cut short the work under a lock with quarantine.
func (s *session) keepsQuarantine(ticket uint64) bool {
	s.mu.Lock()
	c := s.claims[ticket]
	s.mu.Unlock()
	return c != nil && c.hasQuarantine && c.isGiven.Load() && c.ended() != ErrReleased
}

// dropClaims is for a session that has ended.
func (s *session) dropClaims() {
	var releases []*call
	s.mu.Lock()
	for _, c := range s.claims {
		c.endAll(context.Cause(s.ctx))
		if c.releasing != nil {
			releases = append(releases, c.releasing)
		}
	}
	s.mu.Unlock()
	for _, release := range releases {
		release.abandon(context.Cause(s.ctx))
	}
}

// newRelease finishes a ticket. No refusal stops it: a claim that stayed would be renewed for as long as the client
// lives.
func (s *session) newRelease(ticket uint64) *call {
	return s.newCall(request{path: releasePath, ticket: ticket, insists: true})
}
