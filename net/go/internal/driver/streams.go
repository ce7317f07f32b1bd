package main

import (
	"context"
	"maps"
	"sync"

	"palisade.invalid/palisade"
)

// A stream has the latest news of a follower, an observer or a candidate.
type stream struct {
	loopEnded chan struct{} // Of a candidate: closed when Lead has returned.

	mu          sync.Mutex
	changed     chan struct{}
	broken      error
	members     map[string]string
	leader      *palisade.Leader
	hasObserved bool
	elections   int
	lastFence   string
}

func (s *stream) update(err error, change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.broken, s.changed = err, make(chan struct{})
}

func (s *stream) await(isReached func() bool) error {
	for {
		s.mu.Lock()
		isOver, err, changed := isReached(), s.broken, s.changed
		s.mu.Unlock()
		if isOver || err != nil {
			return err
		}
		<-changed
	}
}

func (t *thing) follow(client *palisade.Client, prefix string) {
	for members, err := range client.Follow(t.ctx, prefix) {
		t.update(err, func() { t.members = members })
	}
}

func (s *stream) awaitMembers(want map[string]string) error {
	return s.await(func() bool { return s.members != nil && maps.Equal(s.members, want) })
}

func (t *thing) observe(client *palisade.Client, key string) {
	for leader, err := range client.Observe(t.ctx, key) {
		t.update(err, func() { t.leader, t.hasObserved = leader, true })
	}
}

func (s *stream) awaitLeader(value *string) error {
	return s.await(func() bool {
		if s.leader == nil || value == nil {
			return s.hasObserved && s.leader == nil && value == nil
		}
		return s.leader.Value == *value
	})
}

func (t *thing) lead(client *palisade.Client, c command) {
	defer close(t.loopEnded)
	work := func(ctx context.Context, leadership *palisade.Leadership) error {
		t.update(nil, func() { t.elections, t.lastFence = t.elections+1, leadership.Fence })
		<-ctx.Done()
		return nil
	}
	t.update(client.Lead(t.ctx, palisade.Candidate{Key: c.Key, Value: c.value(), OnElected: work}), func() {})
}

func (s *stream) awaitLed(times int) (result, error) {
	var fence string
	err := s.await(func() bool {
		fence = s.lastFence
		return s.elections >= times
	})
	return result{"fence": fence}, err
}
