package palisade

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// A tour is what a call has met on its way from route to route. A call has none until an attempt of it fails.
type tour struct {
	ps               *proxies
	request          *request
	attempts, rounds int                         // That have failed.
	failures         map[*route]error            // The latest of each route.
	restUntil        map[*endpoint]time.Duration // The pauses that this call was asked for.
	refusedSince     time.Duration               // Since when the failures include a refusal that may be reported.
	hasWarned        bool
}

// note records that an attempt of the call has failed or is overdue.
func (c *call) note(ps *proxies, a *attempt, why error) {
	if c.tour == nil {
		c.tour = &tour{
			ps: ps, request: &c.request, failures: map[*route]error{}, restUntil: map[*endpoint]time.Duration{},
		}
	}
	t := c.tour
	ps.failed(a.route, why)
	t.failures[a.route] = why
	// After the end of the lease, a pause of this process may be what has made the attempt fail.
	if c.lease == nil || c.lease() > 0 {
		ps.warnIfUnreachable(answerTime)
		if c.path == renewPath {
			c.session.noteRenewalFailure(a.route, why)
		}
	}
	t.restUntil[a.endpoint] = max(t.restUntil[a.endpoint], ps.now()+c.limit(retryAfter(why)))
	if !a.isOverdue {
		t.attempts++
	}
}

// restLocked tells until when the call must leave a URL alone. A lease does not wait for the pauses of other calls. A
// release waits only for those of a balancer, because a proxy counts releases apart from other calls.
func (c *call) restLocked(e *endpoint) (until time.Duration) {
	if c.tour != nil {
		until = c.tour.restUntil[e]
	}
	switch {
	case c.lease != nil:
		return until
	case c.path == releasePath:
		return max(until, e.restUntil)
	}
	return max(until, e.restUntil, e.refusesUntil)
}

// endRound returns the pause before the next round, or the error with which the call ends.
func (t *tour) endRound(isAnyOpen bool) (time.Duration, error) {
	t.rounds++
	// One attempt says little about a load balancer.
	if t.attempts >= 2 {
		if err := t.verdict(isAnyOpen); err != nil {
			return 0, err
		}
		t.warn()
	}
	return t.request.limit(backoff(t.rounds - 1)), nil
}

// verdict returns an error if further rounds are of no use.
func (t *tour) verdict(isAnyOpen bool) error {
	if t.request.insists {
		return nil
	}
	t.ps.mu.Lock()
	isPinned, hasWorked := t.ps.cluster.pin != "", t.ps.last != nil
	t.ps.mu.Unlock()
	isNew := !t.ps.reached.Load()

	// If another route may still work, it gets some time before the refusal of one proxy is blamed on the caller.
	switch refusal, isUnanimous := t.find(isDoubtful); {
	case refusal == nil, t.request.outlastsToken && errors.Is(refusal, ErrUnauthenticated):
		t.refusedSince = 0
	case !isAnyOpen && (isUnanimous || !hasWorked), t.refusedSince > 0 && t.ps.now()-t.refusedSince >= answerTime:
		return refusal
	case t.refusedSince == 0:
		t.refusedSince = t.ps.now()
	}
	_, isWrong := t.find(func(err error) bool {
		return (isNew && errors.As(err, new(misfit))) ||
			(isPinned && (isNew || t.request.isHasty) && errors.As(err, new(otherCluster)))
	})
	if isWrong {
		t.ps.warnIfUnreachable(0)
		return fmt.Errorf("%w: no URL serves the cluster's HTTP API%s", ErrUnavailable, enclose(t.ps.failures()))
	}
	return nil
}

// find returns a failure of some kind, and whether every URL has had such a failure.
func (t *tour) find(isOfKind func(error) bool) (found error, isEverywhere bool) {
	endpoints := map[*endpoint]bool{}
	for r, err := range t.failures {
		if isOfKind(err) {
			found, endpoints[r.endpoint] = err, true
		}
	}
	return found, len(endpoints) == len(t.ps.endpoints)
}

// reasonFor returns the refusal that a call has doubted, if the retry shows that this refusal came from the cluster.
// Otherwise, the caller would ask again under new tickets without end.
func (c *call) reasonFor(outcome error) error {
	finished := refused(outcome, "ticket_finished")
	if c.tour == nil || finished == nil || finished.Outcome != "refused" {
		return outcome
	}
	doubted, _ := c.tour.find(func(err error) bool { return refused(err, "bad_request") != nil })
	return cmp.Or(doubted, outcome)
}

// warn logs an outage once, however many requests meet it.
func (t *tour) warn() {
	switch {
	case t.hasWarned:
	case t.request.failing != nil:
		t.hasWarned = t.request.failing()
		return
	case !t.ps.inOutage.Swap(true):
		level := slog.LevelInfo
		if t.ps.candidates.Load() > 0 {
			level = slog.LevelWarn
		}
		t.ps.log(level, "the cluster is unavailable, retrying", "error", t.ps.failures())
	}
	t.hasWarned = true
}
