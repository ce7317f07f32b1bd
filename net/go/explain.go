package palisade

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	explainDelay       = time.Second // How old a wait must be, and the pause between two reviews.
	explainFencesMax   = 8
	explainAttemptsMax = 5
	fillerFence        = "unknown@9223372036854775807/1" // Names no grant.
)

// An explainer tells the cluster which grants the callers of long waits hold, so that it can find deadlocks. One
// goroutine reviews all waits once a second, while there are some. It sends each explanation that has changed.
//
// Go does not say which goroutine is calling, so a caller may always hold more than its explanation names. The cluster
// assumes that of a wait with no explanation, or with one of the maximum length.
type explainer struct {
	client    *Client
	inherited []string // The fences of the commands around this process, the innermost first.

	mu        sync.Mutex
	waiters   map[*claim]*waiter
	isRunning bool
}

// A waiter is a caller that is queued. Only the explainer's goroutine uses it once it has been added.
type waiter struct {
	claim   *claim
	session *session
	key     string
	ticket  uint64 // 0 while the caller is in the local queue.
	since   time.Time

	// The caller's grants, the oldest first.
	certain  []*Grant // The keys of an unfinished set, which stay held until the wait ends.
	possible []*Grant // The context names these, but another goroutine may release them.

	holding, told []string
	failures      int
}

var fenceLine = regexp.MustCompile(`^\PC+(?:@|%40)([0-9]+)/([0-9]+)$`)

// inheritedFences reads PALISADE_HOLDING. A line that is not a fence would make the cluster refuse the others too.
func inheritedFences(lines string) (fences []string) {
	for _, line := range slices.Backward(strings.Split(trim(lines), "\n")) {
		if parts := fenceLine.FindStringSubmatch(line); parts != nil && utf8.ValidString(line) {
			epoch, err := strconv.ParseInt(parts[1], 10, 64)
			if barrier, _ := strconv.ParseUint(parts[2], 10, 64); err == nil && 0 < barrier && barrier <= uint64(epoch) {
				fences = append(fences, line)
			}
		}
	}
	return fences
}

func (e *explainer) add(w *waiter) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiters[w.claim] = w
	if !e.isRunning {
		e.isRunning = e.client.routines.spawn(e.run)
	}
}

func (e *explainer) forget(c *claim) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.waiters, c)
}

func (e *explainer) has(w *waiter) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.waiters[w.claim] == w
}

// run ends a review at a failure, so an outage causes one request a second.
func (e *explainer) run() {
	for {
		e.mu.Lock()
		waiters := slices.Collect(maps.Values(e.waiters))
		e.isRunning = len(waiters) > 0
		e.mu.Unlock()
		if len(waiters) == 0 {
			return
		}
		changes, end := e.changes(waiters), time.Now().Add(explainDelay)
		for _, w := range changes {
			if time.Now().After(end) || (e.has(w) && !w.tell()) {
				break
			}
		}
		if !sleep(e.client.routines.ctx, time.Until(end)) {
			return
		}
	}
}

// changes returns the waiters whose explanations are to be sent, the most useful first.
func (e *explainer) changes(waiters []*waiter) (changes []*waiter) {
	waiters = slices.DeleteFunc(waiters, func(w *waiter) bool { return time.Since(w.since) < explainDelay })
	slices.SortFunc(waiters, func(a, b *waiter) int { return a.since.Compare(b.since) })
	// The cluster does not see the callers in the local queue, so the oldest claim of their key speaks for them.
	behind := map[string][]*waiter{}
	for _, w := range waiters {
		if w.ticket == 0 {
			behind[w.key] = append(behind[w.key], w)
		}
	}
	for _, w := range waiters {
		if w.ticket != 0 {
			var certain, possible []*Grant
			for _, caller := range append([]*waiter{w}, behind[w.key]...) {
				certain, possible = e.addHeld(certain, caller.certain), e.addHeld(possible, caller.possible)
			}
			delete(behind, w.key)
			w.holding = e.fences(w.key, certain, possible)
			if !slices.Equal(w.holding, w.told) {
				changes = append(changes, w)
			}
		}
	}
	slices.SortStableFunc(changes, func(a, b *waiter) int {
		return cmp.Or(min(len(b.holding), 1)-min(len(a.holding), 1), a.failures-b.failures)
	})
	return changes
}

// addHeld appends the grants that this client still holds, the newest first.
func (e *explainer) addHeld(to, grants []*Grant) []*Grant {
	for _, g := range slices.Backward(grants) {
		if g.session.client == e.client && g.ctx.Err() == nil {
			to = append(to, g)
		}
	}
	return to
}

// fences builds an explanation. The cluster takes every named grant as certain, except a grant of the awaited key.
func (e *explainer) fences(key string, certain, possible []*Grant) (fences []string) {
	add := func(fence string) {
		if len(fences) < explainFencesMax && !slices.Contains(fences, fence) {
			fences = append(fences, fence)
		}
	}
	for _, g := range certain {
		add(g.Fence)
	}
	for _, fence := range e.inherited {
		add(fence)
	}
	for _, g := range possible {
		if g.key == key {
			add(g.Fence)
		}
	}
	return fences
}

// tell makes one attempt, and tells whether it has succeeded. Its failure does not count against the route.
func (w *waiter) tell() bool {
	s, ps := w.session, w.session.client.proxies
	filler := slices.Repeat([]string{fillerFence}, explainFencesMax-len(w.holding))
	content := &fields{Key: new(text(w.key)), Holding: slices.Concat(w.holding, filler)}
	c := s.newCall(request{path: "/v1/waits/explain", ticket: w.ticket, fields: content})
	route, _, _ := (&flight{ps: ps, calls: []*call{c}}).next()
	if route == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, answerTime)
	defer cancel()
	_, err := ps.exchange(ctx, &attempt{route: route, request: &c.request, isFresh: w.failures > 0})
	if w.failures++; err == nil {
		w.failures = 0
	}
	isRefused := isFinal(err) || isDoubtful(err) || errors.As(err, new(misfit))
	if err == nil || isRefused || w.failures >= explainAttemptsMax {
		w.told = w.holding
	}
	return err == nil
}
