package palisade

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// Of so many keys a session remembers the shards.
const keysKept = 10_000

// A part is what a session is in one shard. Each numbers its own tickets.
type part struct {
	*session
	handle, id string
	tickets    atomic.Uint64
	claims     map[uint64]*Hold // Under the mutex of the session.
}

type opened struct {
	Session string `json:"session"`
	ID      string `json:"session_id"`
	Shard   *int   `json:"shard"` // If the cluster has several.
}

// A join makes the part of a shard usable.
type join struct {
	*task
	part *part // Set before the task is done.
}

func newPart(s *session, answer opened) *part {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.client.ids[answer.ID] = true
	return &part{session: s, handle: answer.Session, id: answer.ID, claims: map[uint64]*Hold{}}
}

// opening is the request that opens a part. The key in this field says where.
func (s *session) opening(field, key string) fields {
	return fields{"secret": s.secret, "ttl_ms": s.client.ttl.Milliseconds(), "owner": s.client.owner, field: key}
}

// whole names all parts that there are now.
func (s *session) whole() fields {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.further) == 0 {
		return fields{"session": s.home.handle}
	}
	var parts []string
	for _, p := range s.further {
		parts = append(parts, p.handle)
	}
	return fields{"session": s.home.handle, "parts": parts}
}

func (s *session) furtherPart(id string) *part {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.further {
		if p.id == id {
			return p
		}
	}
	return nil
}

// partFor returns the part that takes a key, in this session that is open.
func (s *session) partFor(ctx context.Context, key string) (*part, error) {
	s.mu.Lock()
	shard, isKnown := s.shards[key]
	hasShards := len(s.joins) > 0
	s.mu.Unlock()
	if !hasShards {
		return s.home, nil
	}
	if !isKnown {
		answer, err := during[struct {
			Shard int `json:"shard"`
		}](ctx, s, "/v1/keys/shard", fields{"key": key}, 0)
		if err != nil {
			return nil, err
		}
		shard = answer.Shard
	}
	j := s.joinOf(shard, key)
	if err := s.await(ctx, j.task); err != nil {
		return nil, fmt.Errorf("%w (%q is in shard %d)", err, key, shard)
	}
	return j.part, nil
}

// joinOf remembers the shard of a key, and begins to join it unless that is done or under way. It goes on without its
// caller: a part that was opened and then expired could never be opened again.
func (s *session) joinOf(shard int, key string) *join {
	s.mu.Lock()
	if len(s.shards) >= keysKept {
		clear(s.shards)
	}
	s.shards[key] = shard
	j, hasBegun := s.joins[shard]
	if !hasBegun {
		j = &join{task: &task{done: make(chan struct{})}}
		s.joins[shard] = j
	}
	s.mu.Unlock()
	if !hasBegun {
		s.carryOut(j.task, func() (err error) {
			if j.part, err = s.join(key); err != nil {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.joins, shard)
			}
			return err
		})
	}
	return j
}

func (s *session) join(key string) (*part, error) {
	answer, err := during[opened](s.ctx, s, "/v1/sessions/open", s.opening("key", key), 0)
	if err != nil {
		return nil, err
	}
	p := s.furtherPart(answer.ID)
	if p == nil {
		p = newPart(s, answer)
		s.mu.Lock()
		s.further = append(s.further, p)
		s.mu.Unlock()
	}
	// Each renewal names it from now on. This one makes it outlast the lease that those before have given.
	_, err = during[struct{}](s.ctx, s, "/v1/sessions/renew", s.whole(), 0)
	return p, err
}

// lose gives up the claims that an operator has released by force.
func (p *part) lose(tickets []uint64) {
	for _, ticket := range tickets {
		p.claim(ticket).stop(errForced)
	}
}

// call makes a request in the name of the part.
func call[T any](ctx context.Context, p *part, path string, request fields, wait time.Duration) (T, error) {
	request["session"] = p.handle
	return during[T](ctx, p.session, path, request, wait)
}
