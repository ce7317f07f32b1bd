package main

import (
	"maps"
	"sync"

	"palisade.invalid/palisade"
)

// A stream has the latest news of a follower, a watch, an observer or some work.
type stream struct {
	ended chan struct{} // Of work: closed when the library's call has returned.

	mu          sync.Mutex
	changed     chan struct{}
	broken      error
	members     map[string]string
	leader      *palisade.Leader
	hasObserved bool
	elections   int
	lastFence   string
	isTold      bool
	ending      chan string // Tells the latest steered work how to end.
	views       []map[string]string
	events      []result
	hasCursor   bool
}

func (s *stream) update(err error, change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
	if err != nil {
		s.broken = err
	}
}

func (s *stream) await(isReached func() bool) error {
	for {
		s.mu.Lock()
		isOver, err, changed := isReached(), s.broken, s.changed
		s.mu.Unlock()
		if isOver {
			return nil
		} else if err != nil {
			return err
		}
		<-changed
	}
}

func (t *thing) follow(client *palisade.Client, prefix string) {
	for members, err := range client.Follow(t.ctx, prefix) {
		t.update(err, func() { t.members, t.views = members, append(t.views, members) })
	}
}

func (s *stream) awaitMembers(want map[string]string) error {
	return s.await(func() bool { return s.members != nil && maps.Equal(s.members, want) })
}

func (t *thing) observe(client *palisade.Client, key string) {
	for leader, err := range client.Observe(t.ctx, key) {
		t.update(err, func() { t.leader, t.hasObserved = leader, err == nil })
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

func (s *stream) allViews() result {
	s.mu.Lock()
	defer s.mu.Unlock()
	return result{"views": s.views}
}

func (t *thing) watch(client *palisade.Client, c command) {
	for event, err := range client.Watch(t.ctx, palisade.Selector{Prefix: c.Prefix, Cursor: c.Cursor}) {
		t.update(err, func() {
			if t.hasCursor = event.Cursor != ""; event.Kind == palisade.Row || event.Kind == palisade.Change {
				fields := record(event)
				fields["cursor"] = event.Cursor
				t.events = append(t.events, fields)
			}
		})
	}
}

func (s *stream) awaitEvents(count int) (result, error) {
	events := []result{}
	err := s.await(func() bool {
		events = append(events, s.events[len(events):]...)
		return s.hasCursor && len(events) >= count
	})
	return result{"events": events}, err
}

func (s *stream) awaitLed(times int) (result, error) {
	var fence string
	err := s.await(func() bool {
		fence = s.lastFence
		return s.elections >= times
	})
	return result{"fence": fence}, err
}
