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
	settled  chan struct{}  // Closed when the last release is answered. Nil while there are no releases.
	lapsed   map[*call]bool // Releases of keys, for which no write waits. Nil after a close or a move.
}

func (c *Client) abandonedLocked(at shard) *abandonedWrites {
	if c.abandoned[at.Number] == nil {
		c.abandoned[at.Number] = &abandonedWrites{releases: map[*call]bool{}, lapsed: map[*call]bool{}}
	}
	return c.abandoned[at.Number]
}

// dropAbandonedLocked is for a client that makes no further writes to its cluster.
func (c *Client) dropAbandonedLocked() {
	for _, a := range c.abandoned {
		a.mu.Lock()
		releases := slices.AppendSeq(slices.Collect(maps.Keys(a.releases)), maps.Keys(a.lapsed))
		a.lapsed = nil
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

// releaseAfterLapse frees a key although its lease has run out. After an outage, the cluster gives every session a
// full TTL again, during which the key would stay taken. Each further call is sent when the one before has ended.
func (a *abandonedWrites) releaseAfterLapse(release *call, further ...*call) {
	release.then = func(*call) {
		a.mu.Lock()
		delete(a.lapsed, release)
		a.mu.Unlock()
		if len(further) > 0 {
			a.releaseAfterLapse(further[0], further[1:]...)
		}
	}
	a.mu.Lock()
	if a.lapsed == nil {
		a.mu.Unlock()
		return
	}
	a.lapsed[release] = true
	a.mu.Unlock()
	release.session.lane.add(release)
}

// retryLapsed gives the releases after a lapse a last chance. It sends copies in new lanes, because the originals may
// be in a pause, or on a connection that the outage has left silent. It also waits for the keys of registrations
// that are being deleted.
func (c *Client) retryLapsed(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	c.mu.Lock()
	shards, registered := slices.Collect(maps.Values(c.abandoned)), slices.Collect(maps.Keys(c.registrations))
	c.mu.Unlock()
	var copies []*call
	for _, a := range shards {
		first := len(copies)
		a.mu.Lock()
		for release := range a.lapsed {
			copies = append(copies, newCall(release.request))
		}
		a.mu.Unlock()
		newLane(c.proxies, batchCallsMax).add(copies[first:]...)
	}
	for _, release := range copies {
		_ = c.proxies.await(ctx, &release.task)
		release.abandon(ErrClosed)
	}
	for _, key := range registered {
		_ = c.awaitRemoval(ctx, key)
	}
}

func (a *abandonedWrites) remove(release *call) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if delete(a.releases, release); len(a.releases) == 0 {
		close(a.settled)
		a.settled = nil
	}
}

// await returns when a session may send a write.
func (a *abandonedWrites) await(ctx, life context.Context, ps *proxies) error {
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
	case <-life.Done():
		return context.Cause(life)
	case <-ctx.Done():
		return ps.unanswered(ctx, began)
	}
}
