package palisade

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	flightsMax          = 2   // Of one lane.
	batchCallsMax       = 128 // A crowd then fills both flights, so client and servers work at the same time.
	batchBytesMax       = 128 << 10
	batchAnswerBytesMax = 8 * listBytesMax
	// How long the client goes by the refusal of a large batch. A balancer may change.
	adaptTime = time.Minute
	// The longest that an answered batch keeps its place. Only a process that is short of CPU time needs all of it.
	resumeTime = 10 * time.Millisecond
)

// A lane gathers calls that depend on the same shard, while it has no place for another flight.
type lane struct {
	ps         *proxies
	resumeTime time.Duration
	callsMax   int // Of one flight.

	mu               sync.Mutex
	flights          map[*flight][]*call // With the calls that each began with.
	releases, others []*call             // Some may be over.
}

func newLane(ps *proxies, callsMax int) *lane {
	return &lane{ps: ps, resumeTime: resumeTime, callsMax: callsMax, flights: map[*flight][]*call{}}
}

func (l *lane) add(calls ...*call) {
	l.mu.Lock()
	for _, c := range calls {
		queue := &l.others
		if c.path == releasePath {
			queue = &l.releases
		}
		// While both flights hang, callers may come and go for any length of time.
		if len(*queue) == cap(*queue) {
			*queue = slices.DeleteFunc(*queue, (*call).isOver)
			*queue = slices.Grow(*queue, len(*queue))
		}
		*queue = append(*queue, c)
	}
	l.dispatchAndUnlock()
}

// landed frees the place of a flight, and takes its unanswered calls back after a pause.
func (l *lane) landed(f *flight, left []*call, pause time.Duration) {
	if len(left) > 0 {
		time.AfterFunc(pause, func() { l.add(left...) })
	}
	l.mu.Lock()
	calls, isNextFull := l.flights[f], len(l.releases)+len(l.others) >= l.callsMax
	l.mu.Unlock()
	if len(calls) == 1 || isNextFull || !l.ps.routines.spawn(func() { l.freeWhenResumed(f, calls) }) {
		l.free(f)
	}
}

// freeWhenResumed lets the callers of a batch run first, as one turn of an event loop would. Many of them make their
// next call immediately. If the first such call took the place, the others would wait for a whole round trip.
func (l *lane) freeWhenResumed(f *flight, calls []*call) {
	defer time.AfterFunc(l.resumeTime, func() { l.free(f) }).Stop()
	// Callers run roughly in the order in which they were woken, so going backwards blocks least often.
	for _, c := range slices.Backward(calls) {
		if c.isOver() {
			c.awaitResumed()
		}
	}
	l.free(f)
}

func (l *lane) free(f *flight) {
	l.mu.Lock()
	delete(l.flights, f)
	l.dispatchAndUnlock()
}

// hurry is for a call whose time has ended before it got a place. The next one must not spend its time in the same way.
func (l *lane) hurry() {
	l.mu.Lock()
	flights := slices.Collect(maps.Keys(l.flights))
	l.mu.Unlock()
	for _, f := range flights {
		f.notice(f.leaveSilence)
	}
}

// isCrowded tells whether calls are waiting for a place, or are in a batch because they had to.
func (l *lane) isCrowded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.releases)+len(l.others) > 0 {
		return true
	}
	for _, calls := range l.flights {
		if len(calls) > 1 {
			return true
		}
	}
	return false
}

// dispatchAndUnlock fills the free places.
func (l *lane) dispatchAndUnlock() {
	for len(l.releases)+len(l.others) > 0 && len(l.flights) < flightsMax {
		if calls := l.takeLocked(l.ps.batchSize()); len(calls) > 0 {
			f := &flight{ps: l.ps, lane: l, calls: calls}
			l.flights[f] = slices.Clone(calls)
			l.mu.Unlock()
			f.fly()
			l.mu.Lock()
		}
	}
	l.mu.Unlock()
}

// takeLocked returns the calls of the next flight. The first call may have any size, because it can go alone.
func (l *lane) takeLocked(sizeMax int) []*call {
	calls := make([]*call, 0, min(len(l.releases)+len(l.others), l.callsMax))
	size, answerSize := 0, 0
	for _, queue := range []*[]*call{&l.releases, &l.others} {
		for ; len(*queue) > 0; (*queue)[0], *queue = nil, (*queue)[1:] {
			c := (*queue)[0]
			if c.isOver() {
				continue
			}
			size, answerSize = size+c.size(), answerSize+c.answerSize()
			if len(calls) > 0 && (len(calls) == l.callsMax || size > sizeMax || answerSize > batchAnswerBytesMax) {
				return calls
			}
			calls = append(calls, c)
		}
	}
	return calls
}

// requestFor returns a plain request for a call that is alone, and otherwise a batch.
func requestFor(calls []*call) *request {
	if len(calls) == 1 {
		return &calls[0].request
	}
	// The bodies are only joined, because package json would scan each of them again.
	batch := &request{path: batchPath, parts: make([]*request, len(calls))}
	size := 0
	for _, c := range calls {
		size += c.size()
	}
	body := append(make([]byte, 0, size), `{"calls":[`...)
	for i, c := range calls {
		batch.parts[i] = &c.request
		body = append(append(body, `{"path":"`...), c.path...)
		body = append(append(append(body, `","body":`...), c.body...), "},"...)
	}
	batch.body = append(body[:len(body)-1], "]}"...)
	return batch
}

// A batchLimit is the size that batches keep to for a while.
type batchLimit struct {
	size  int
	until time.Duration
}

func (ps *proxies) batchSize() int {
	limit := ps.batchLimit.Load()
	if limit != nil && ps.now() < limit.until {
		return limit.size
	}
	return batchBytesMax
}

// adapt tells whether a batch has failed for its size. If so, later batches are smaller.
func (ps *proxies) adapt(r *request, why error) bool {
	if r.path != batchPath || !hasStatus(why, http.StatusRequestEntityTooLarge) {
		return false
	}
	ps.batchLimit.Store(&batchLimit{size: min(len(r.body)/2, ps.batchSize()), until: ps.now() + adaptTime})
	return true
}
