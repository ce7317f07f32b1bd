package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// signal tells the work of some places to stop, as a close does. It returns the number of all own places.
func (m *sharing) signal(isMeant func(*Lock) bool) (own int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for l := range m.own {
		if isMeant(l) {
			l.end(ErrClosed)
		}
	}
	return len(m.own)
}

// take requests places without waiting, starts their work, and tells whether all were granted.
func (m *sharing) take(ctx context.Context, s *session, count int) bool {
	var asking sync.WaitGroup
	var isShort atomic.Bool
	for range count {
		asking.Go(func() {
			w := wish{key: m.Key, stopping: m.client.closing, session: s}
			l, err := m.client.acquire(ctx, w, LockOptions{Resource: m.Resource, Advisory: m.Advisory, Of: m.size})
			switch {
			case err == nil:
				m.start(l)
				return
			case refused(err, "limit_reached") != nil:
				m.limitWarning.Do(func() {
					m.client.proxies.log(slog.LevelWarn, "cannot take a place, retrying", "key", m.Key, "error", err)
				})
			case isRejection(err) && refused(err, "held") == nil && refused(err, "ticket_finished") == nil:
				m.fail(err)
			}
			isShort.Store(true)
		})
	}
	asking.Wait()
	return !isShort.Load()
}

func (m *sharing) start(l *Lock) {
	l.isDealt = true
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own[l] = true
	m.running.Add(1)
	go m.serve(l)
}

func (m *sharing) forget(l *Lock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.own[l] {
		delete(m.own, l)
		m.running.Done()
	}
}

// serve does the work of one place, and releases the place.
func (m *sharing) serve(l *Lock) {
	defer m.forget(l)
	hasQuit := m.work(l)
	l.stop(ErrReleased) // Also the levels that the work has re-entered and left open.
	_ = m.client.proxies.awaitWithin(context.Background(), l.giveUp(), grace)
	if hasQuit {
		sleep(m.ctx, m.client.placePause)
	}
}

// work tells whether the work has ended without being told to.
func (m *sharing) work(l *Lock) (hasQuit bool) {
	working, done := context.WithCancel(context.Background())
	defer done()
	defer context.AfterFunc(l.ctx, func() {
		if sleep(working, cmp.Or(m.StopTimeout, 30*time.Second)) {
			l.overheld.Store(true)
			l.lose(fmt.Errorf("%w: the work for place %d did not stop in time; "+
				"hint: return from Work when its context ends, or raise StopTimeout", ErrLost, l.Place))
			m.forget(l) // Otherwise, work that hangs would leave a place without an owner, and block Share.
		}
	})()
	// Only the signal stops the work, so that the membership ends first.
	ctx := context.WithoutCancel(m.ctx)
	err := m.client.handOver(ctx, m.FenceAt, l.Grant)
	if failed := new(TakeoverError); errors.As(err, &failed) && !failed.MayRetry {
		m.fail(err)
		return false
	} else if err == nil {
		_ = l.runAndLeave(ctx, func(ctx context.Context) error {
			err = m.Work(ctx, l)
			return nil
		})
	}
	switch ps, ended := m.client.proxies, l.Err(); {
	case ended == ErrReleased:
		ps.log(slog.LevelWarn, "the work for a place has ended", "key", m.Key, "place", l.Place, "error", err)
		return true
	case err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, ErrClosed) && !errors.Is(err, ErrLost):
		ps.log(slog.LevelWarn, "the work for a place failed while stopping",
			"key", m.Key, "place", l.Place, "error", err)
	}
	return false
}
