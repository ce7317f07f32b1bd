package palisade

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	ownWaitsMax = 2 // How many claims of a session may wait on their first request.
	ownWaitTime = time.Second
	waitEndTime = 100 * time.Millisecond // How long a wait has to end after a newer one was sent.
)

var errSuperseded = errors.New("the wait is no longer needed")

// waits are the claims of a session that are queued in the cluster. One request waits for all of them.
type waits struct {
	own   atomic.Int32  // Claims that wait on their first request instead.
	added chan struct{} // Full if the newest wait may not name all claims.

	mu     sync.Mutex
	queued map[uint64]*call // By ticket. These calls are not sent: a wait answers them.
}

// takeOwn tells whether a claim may wait on its first request. If so, call returnOwn afterwards.
func (ws *waits) takeOwn() bool {
	if ws.own.Add(1) <= ownWaitsMax {
		return true
	}
	ws.returnOwn()
	return false
}

func (ws *waits) returnOwn() { ws.own.Add(-1) }

// awaitGrant waits until a queued claim is granted. It returns neither a grant nor an error if the claim has to ask again,
// or when the alarm rings.
func (s *session) awaitGrant(ctx, life context.Context, r request, alarm <-chan time.Time) (*claimAnswer, error) {
	ws, c := &s.waits, newCall(r)
	ws.mu.Lock()
	ws.queued[c.ticket] = c
	ws.mu.Unlock()
	defer func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		delete(ws.queued, c.ticket)
	}()
	nudge(ws.added)
	select {
	case <-c.done:
		grant, _ := c.answer.result.(*claimAnswer)
		return grant, c.err
	case <-alarm:
		return nil, nil
	case <-r.closing:
		return nil, ErrClosed
	case <-life.Done():
		return nil, context.Cause(life)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// waitForAll keeps a wait open that names all queued claims, until the session ends.
func (s *session) waitForAll() {
	var open []*call // At most two, the newest last.
	defer func() {
		for _, wait := range open {
			wait.abandon(errSuperseded)
		}
	}()
	for answered := chan struct{}(nil); ; {
		select {
		case <-s.ctx.Done():
			return
		case <-s.waits.added:
		case <-answered:
		}
		if open = slices.DeleteFunc(open, func(wait *call) bool { return isClosed(wait.done) }); len(open) == 2 {
			select {
			case <-open[0].done:
			case <-open[1].done:
			case <-time.After(waitEndTime):
				open[0].abandon(errSuperseded)
			}
			open = slices.DeleteFunc(open, (*call).isOver)
		}
		answered = nil
		if wait := s.startWait(); wait != nil {
			open, answered = append(open, wait), wait.done
		}
	}
}

// startWait returns nil if no claim is queued.
func (s *session) startWait() *call {
	ws, ps := &s.waits, s.client.proxies
	select {
	case <-ws.added:
	default:
	}
	var claims []*request
	ws.mu.Lock()
	for _, c := range ws.queued {
		if !c.isOver() {
			claims = append(claims, &c.request)
		}
	}
	ws.mu.Unlock()
	if len(claims) == 0 {
		return nil
	}
	slices.SortFunc(claims, func(a, b *request) int { return cmp.Compare(a.ticket, b.ticket) })
	wait := s.newCall(request{path: waitPath, wait: s.longestWait(), parts: claims})
	wait.then = ws.deliver
	ps.start(nil, wait)
	return wait
}

// deliver passes the outcome of a wait on to the claims that still wait.
func (ws *waits) deliver(wait *call) {
	ended, _ := wait.answer.result.(endedWaits)
	if wait.err == errSuperseded {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, claim := range wait.parts {
		grant, hasEnded := ended[claim.ticket]
		if c := ws.queued[claim.ticket]; c != nil && (hasEnded || wait.err != nil) {
			c.finish(&reply{result: grant}, wait.err)
		}
	}
}

// longestWait is how long a proxy may hold a request.
func (s *session) longestWait() time.Duration { return min(s.client.ttl/3, time.Minute) }
