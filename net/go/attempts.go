package palisade

import (
	"context"
	"slices"
	"sync"
	"time"
)

const attemptsMax = 8 // How many attempts of one flight may be open.

// An attempt is one request sent over one route.
type attempt struct {
	*route
	request *request // That of its only call, or a batch.
	id      string   // What a real answer names.
	isFresh bool     // It must use a new connection.
	isLast  bool     // Its connection is not kept.

	flight       *flight // If it has one, the next fields are set too.
	calls        []*call
	sent         time.Duration
	isOverdue    bool
	isHandedOver bool // It has become a stream, which the caller cancels.
	cancel       context.CancelFunc
}

// A flight runs calls as overlapping attempts. Every request that is retried has one, whether it is a batch or not.
// No timer ends an attempt: one that is slow stays open while the next is made, so no answer is discarded for being
// late. A flight has no goroutine of its own. Whoever has news for it takes its next step.
type flight struct {
	ps   *proxies
	lane *lane // If set, the flight returns its calls to this lane for a pause, and so frees its place.

	mu      sync.Mutex
	calls   []*call       // Empty once the flight has ended.
	tried   []*route      // In this round. A round tries every route once.
	open    []*attempt    // The oldest first.
	awaited *attempt      // The newest, until it has failed or is overdue.
	due     time.Duration // When the next attempt is sent.
	timer   *time.Timer
}

func (f *flight) fly() {
	f.notice(func() {
		for _, c := range f.calls {
			c.flight.Store(f)
		}
		f.step()
	})
}

// notice handles an event, unless the flight has ended.
func (f *flight) notice(event func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.calls != nil {
		event()
	}
}

// prune drops the calls that are over, and tells whether any are left.
func (f *flight) prune() bool {
	f.calls = slices.DeleteFunc(f.calls, (*call).isOver)
	return len(f.calls) > 0
}

// step starts an attempt if one is due. Then it sets the timer, or ends the flight.
func (f *flight) step() {
	if f.prune() && f.untilDue() <= 0 {
		f.advance()
	}
	switch {
	case !f.prune():
		f.land(0)
	case f.lane != nil && len(f.open) == 0:
		f.land(f.untilDue())
	case f.timer == nil:
		f.timer = time.AfterFunc(f.untilDue(), func() { f.notice(f.step) })
	default:
		f.timer.Reset(f.untilDue())
	}
}

// land ends the flight. Calls that are left are sent again by the lane, after the pause.
func (f *flight) land(pause time.Duration) {
	left := f.calls
	f.calls = nil
	f.close(0, len(f.open))
	if f.timer != nil {
		f.timer.Stop()
	}
	if f.lane != nil {
		f.lane.landed(f, left, pause)
	}
}

// untilDue is how long to sleep before the next attempt.
func (f *flight) untilDue() time.Duration {
	if due := f.calls[0].due; due != nil {
		return min(max(f.due, due())-f.ps.now(), glance)
	}
	return f.due - f.ps.now()
}

func (f *flight) close(from, to int) {
	for _, a := range f.open[from:to] {
		if !a.isHandedOver {
			a.cancel()
		}
	}
	f.open = slices.Delete(f.open, from, to)
}

// next returns the best route that this round has not tried, and the calls that may use it. If there is none, it tells
// when a pause of a URL ends.
func (f *flight) next() (best *route, calls []*call, rest time.Duration) {
	f.ps.mu.Lock()
	defer f.ps.mu.Unlock()
	now, rest := f.ps.now(), never
	for _, e := range f.ps.endpoints {
		if !slices.ContainsFunc(f.calls, func(c *call) bool { return c.restLocked(e) <= now }) {
			for _, c := range f.calls {
				rest = min(rest, c.restLocked(e)-now)
			}
			continue
		}
		for _, r := range e.routes {
			if !slices.Contains(f.tried, r) && (best == nil || r.shunned < best.shunned) {
				best = r
			}
		}
	}
	if best != nil {
		isResting := func(c *call) bool { return c.restLocked(best.endpoint) > now }
		calls = slices.DeleteFunc(slices.Clone(f.calls), isResting)
	}
	return best, calls, rest
}

// advance starts the next attempt, unless all URLs have asked for a pause.
func (f *flight) advance() {
	if a := f.awaited; a != nil {
		for _, c := range a.calls {
			c.note(f.ps, a, errNoAnswer)
		}
		if a.isOverdue = true; !f.moveOn() {
			return
		}
	}
	route, calls, rest := f.next()
	if route == nil {
		// Another request may find out earlier that a URL works.
		f.tried, f.due = nil, f.ps.now()+min(rest, time.Second)
		return
	}
	if len(f.open) == attemptsMax {
		f.close(attemptsMax/2, attemptsMax/2+1)
	}
	a := &attempt{route: route, request: requestFor(calls), flight: f, calls: calls, sent: f.ps.now()}
	a.isFresh = slices.ContainsFunc(calls, func(c *call) bool { return c.tour != nil })
	ctx, cancel := context.WithCancel(f.ps.routines.ctx)
	a.cancel = cancel
	f.tried, f.open, f.awaited, f.due = append(f.tried, route), append(f.open, a), a, a.sent+a.request.interval()
	countSending(calls)
	isRunning := f.ps.routines.spawn(func() {
		answer, err := f.ps.exchange(ctx, a)
		f.notice(func() { f.take(a, &answer, err) })
	})
	if !isRunning {
		for _, c := range f.calls {
			c.finish(nil, ErrClosed)
		}
	}
}

// hurry says that the next attempt should not wait for this one.
func (f *flight) hurry(a *attempt) {
	f.notice(func() {
		if a == f.awaited {
			f.due = 0
			f.step()
		}
	})
}

// take handles the outcome of an attempt.
func (f *flight) take(a *attempt, answer *reply, err error) {
	at := slices.Index(f.open, a)
	if at < 0 {
		return
	}
	if err != nil && f.ps.adapt(a.request, err) {
		f.land(0)
		return
	}
	outcome := func(i int) error {
		if err != nil {
			return err
		}
		return answer.part(i).err()
	}
	for i, c := range a.calls {
		if c.isSettledBy(outcome(i)) {
			f.ps.answered(a.route)
			break
		}
	}
	if repeat := a.request.repeat; err == nil && repeat != nil {
		repeat(*answer, a.sent)
		f.restart(at)
		return
	}
	for i, c := range a.calls {
		if why := outcome(i); !c.isSettledBy(why) {
			c.note(f.ps, a, why)
		} else if c.finish(answer.part(i), c.reasonFor(why)) && c.path == watchPath && why == nil {
			a.isHandedOver = true
		}
	}
	if err == nil {
		f.close(0, at+1)
	} else {
		f.close(at, at+1)
	}
	if a == f.awaited {
		f.moveOn()
	}
	f.step()
}

// moveOn makes the next attempt due now, or after a pause if the round is over. It tells whether any call is left.
func (f *flight) moveOn() bool {
	if f.awaited, f.due = nil, 0; !f.prune() {
		return false
	}
	if route, _, _ := f.next(); route != nil {
		return true
	}
	shortest := time.Second
	for _, c := range f.calls {
		if c.tour == nil {
			continue
		}
		if pause, err := c.tour.endRound(len(f.open) > 0); err != nil {
			c.finish(nil, err)
		} else {
			shortest = min(shortest, pause)
		}
	}
	f.tried, f.due = nil, f.ps.now()+shortest
	return f.prune()
}

// restart begins a repeated request again after a success. Attempts that were sent later can still give a newer answer.
func (f *flight) restart(succeeded int) {
	f.close(0, succeeded+1)
	f.calls[0].tour, f.tried, f.awaited, f.due = nil, nil, nil, 0
	if len(f.open) > 0 {
		f.due = f.open[len(f.open)-1].sent + f.calls[0].interval()
	}
	f.step()
}

// leaveSilence starts the next attempt early if the newest is silent.
func (f *flight) leaveSilence() {
	if a := f.awaited; a != nil && f.ps.now()-a.sent >= silenceMin {
		f.due = 0
		f.step()
	}
}

// giveUp remembers a silent route. Otherwise callers with short deadlines would never get past it.
func (f *flight) giveUp() {
	a := f.awaited
	if a == nil {
		return
	}
	if silence := f.ps.now() - a.sent - a.request.wait; silence >= silenceMin {
		f.ps.failed(a.route, errNoAnswer)
		f.ps.warnIfUnreachable(answerTime)
	} else if silence > 0 {
		f.ps.shun(a.route)
	}
}
