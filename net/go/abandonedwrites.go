package palisade

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// abandonedWrites are the writes to one shard that were given up, and can still arrive and undo a later write. Each
// ticket is released in its own session, even if the client has lost that session, because the cluster may not have.
type abandonedWrites struct {
	mu       sync.Mutex
	releases map[*call]bool
	settled  chan struct{} // Closed when the last release is answered. Nil while there are no releases.
}

func (c *Client) abandonedLocked(at shard) *abandonedWrites {
	if c.abandoned[at.Number] == nil {
		c.abandoned[at.Number] = &abandonedWrites{releases: map[*call]bool{}}
	}
	return c.abandoned[at.Number]
}

// dropAbandonedLocked is for a client that makes no further writes to its cluster.
func (c *Client) dropAbandonedLocked() {
	for _, a := range c.abandoned {
		a.mu.Lock()
		releases := slices.Collect(maps.Keys(a.releases))
		a.mu.Unlock()
		for _, release := range releases {
			release.abandon(ErrClosed)
		}
	}
	clear(c.abandoned)
}

// add releases the ticket, until the cluster confirms that or says that the session has ended.
func (a *abandonedWrites) add(s *session, ticket uint64) {
	if cause := context.Cause(s.ctx); cause == errRestored || errors.Is(cause, ErrClosed) {
		return
	}
	release := s.newRelease(ticket)
	release.then = a.remove
	a.mu.Lock()
	if a.releases[release] = true; a.settled == nil {
		a.settled = make(chan struct{})
	}
	a.mu.Unlock()
	s.lane.add(release)
}

func (a *abandonedWrites) remove(release *call) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.releases, release); len(a.releases) == 0 {
		close(a.settled)
		a.settled = nil
	}
}

// await returns when the session may send a write.
func (a *abandonedWrites) await(ctx context.Context, s *session) error {
	a.mu.Lock()
	settled := a.settled
	a.mu.Unlock()
	if settled == nil {
		return nil
	}
	began := time.Now()
	select {
	case <-settled:
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	case <-ctx.Done():
		return s.client.proxies.unanswered(ctx, began)
	}
}
