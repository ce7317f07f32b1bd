package palisade

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The client remembers the shards of at most this many keys.
const keysKept = 10_000

var errRestored = fmt.Errorf("%w: the cluster was restored or replaced", ErrLost)

// A shard is one of so many in the cluster.
type shard struct {
	Number int `json:"shard"`
	Of     int `json:"shards"`
}

// inSession calls work in the session of a key. It calls it again if the session is lost before work has got
// anything, or is of another shard. If waits is set, an outage does not end it. The wait for a session ends with life.
func (c *Client) inSession(ctx, life context.Context, key string, waits bool, work func(*session) error) error {
	if err := text(key).check(); err != nil {
		return err // Before the key is used to open a session, which other callers share.
	}
	began := time.Now()
	for round, misses := 0, 0; ; round++ {
		var err error
		s := c.readySession(key)
		if s == nil || ctx.Err() != nil {
			opening, _, cancel := within(ctx, life)
			s, err = c.session(opening, key, waits)
			cancel()
		}
		if err != nil {
			return err
		}
		switch err = work(s); {
		case err == nil || ctx.Err() != nil:
			return err
		case refused(err, "other_shard") != nil && misses < 3:
			misses++
			c.forgetShards()
		case !errors.Is(err, ErrLost) && refused(err, "ticket_finished") == nil:
			return err
		}
		if !pause(ctx, round) {
			return c.proxies.unanswered(ctx, began)
		}
	}
}

// readySession returns nil unless the session that takes a key can be used immediately.
func (c *Client) readySession(key string) *session {
	c.mu.Lock()
	at, isKnown := c.shardLocked(key)
	s := c.sessions[at.Number]
	c.mu.Unlock()
	if isKnown && s != nil && isClosed(s.ready) && s.remaining() > 0 {
		return s
	}
	return nil
}

// session returns the open session that takes a key. It opens one if there is none, or if the last is lost.
func (c *Client) session(ctx context.Context, key string, waits bool) (*session, error) {
	ctx, cancel := c.patient(ctx, waits)
	defer cancel()
	began := time.Now()
	for round := 0; ctx.Err() == nil; round++ {
		s, err := c.awaitSession(ctx, key)
		// An open that outlasts its lease is begun anew, because the lease counts from its first attempt.
		mayPass := errors.Is(err, ErrLost) || (waits && c.proxies.reached.Load() && errors.Is(err, ErrUnavailable))
		if err == nil || (ctx.Err() == nil && !mayPass) {
			return s, err
		}
		pause(ctx, min(round, 3))
	}
	return nil, c.proxies.unanswered(ctx, began)
}

func (c *Client) awaitSession(ctx context.Context, key string) (*session, error) {
	at, err := c.shardOf(ctx, key)
	if err != nil {
		return nil, err
	}
	s, err := c.sessionOrNew(at, key)
	if err != nil {
		return nil, err
	}
	defer c.proxies.retryInTime(ctx, time.Now(), 0)()
	select {
	case <-s.ready:
		s.remaining()
	case <-s.ctx.Done():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return s, context.Cause(s.ctx)
}

func (c *Client) shardLocked(key string) (at shard, isKnown bool) {
	if c.hasOneShard {
		return shard{0, 1}, true
	}
	at, isKnown = c.shards[key]
	return at, isKnown
}

func (c *Client) laneLocked(at shard, lanes map[int]*lane, callsMax int) *lane {
	if lanes[at.Number] == nil {
		lanes[at.Number] = newLane(c.proxies, callsMax)
	}
	return lanes[at.Number]
}

func (c *Client) laneOf(ctx context.Context, key string, lanes map[int]*lane, callsMax int) (*lane, error) {
	at, err := c.shardOf(ctx, key)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.laneLocked(at, lanes, callsMax), nil
}

func (c *Client) shardOf(ctx context.Context, key string) (shard, error) {
	c.mu.Lock()
	at, isKnown := c.shardLocked(key)
	c.mu.Unlock()
	if isKnown {
		return at, nil
	}
	r := keyed("/v1/keys/shard", key)
	r.isHasty = true
	at, err := askFor[shard](ctx, c.proxies, c.lookups, r)
	if err != nil {
		return at, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.shards) >= keysKept {
		clear(c.shards)
	}
	c.shards[key], c.hasOneShard = at, at.Of == 1
	return at, nil
}

func (c *Client) sessionOrNew(at shard, key string) (*session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := context.Cause(c.routines.ctx); err != nil {
		return nil, err
	}
	old := c.sessions[at.Number]
	if old != nil && old.remaining() > 0 {
		return old, nil
	}
	// A secret that has been used in a shard would find the old session there.
	if c.family == nil || (old != nil && old.family == c.family) {
		c.family = newFamily(c)
	}
	s := newSessionLocked(c, c.family, at, key)
	c.sessions[at.Number], c.family.members = s, append(c.family.members, s)
	c.routines.spawn(func() { s.run(at) })
	return s, nil
}

// forgetShards is for a cluster whose shards are not as the client thought. It may have used its secret in any of them.
func (c *Client) forgetShards() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.shards)
	c.hasOneShard, c.family = false, nil
}

// startOver drops all that the client has in a cluster that no longer exists.
func (c *Client) startOver() {
	c.forgetShards()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		s.end(errRestored)
	}
	c.dropAbandonedLocked()
}

// isValid tells whether the cluster has opened the session and the client believes in it.
func (s *session) isValid() bool { return isClosed(s.opened) && s.remaining() > 0 }

// isOwnLeftover tells whether a write was refused for an ephemeral key of a session that this client has lost. The
// cluster deletes that key when the session expires.
func (c *Client) isOwnLeftover(err error) bool {
	other := refused(err, "owned_by_other")
	if other == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ids[other.SessionID]
}
