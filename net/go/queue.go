package palisade

import (
	"container/list"
	"sync"
	"time"
)

// A claim is a spare if it is sent although its session already holds or awaits the key. With a spare in the cluster's
// queue, the key passes on without a further request.
const (
	claimsMax       = 2  // Of a session that wait for one key.
	sharedClaimsMax = 16 // The same for a shared lock or a pool.
	sparesMax       = 64 // Of a session.
)

// lines queue the callers of a session by key, so that only a few of them have a claim in the cluster.
type lines struct {
	mu      sync.Mutex
	byKey   map[string]*line
	spares  int
	starved list.List // The lines whose first caller lacks only a spare.
}

// A line is all that a session has to do with one key.
type line struct {
	key      string
	callers  list.List // Their turns, the oldest first.
	turns    int       // Those that have not ended.
	waiting  int       // Claims that were sent and wait.
	owners   int       // Exclusive grants.
	isShared bool      // Of the claims that wait.
	starved  *list.Element

	holder   Holder // Who was last heard to hold the key, if anybody.
	inquired time.Time
}

// A stage is how far a caller has got.
type stage uint8

const (
	trying stage = iota // It skips the line, because it does not want to wait.
	inLine
	waiting
	holding
	ended
)

// A turn is the way of one caller through a line.
type turn struct {
	line              *line
	stage             stage
	isShared, isSpare bool
	admitted          chan struct{} // Nil unless the caller had to queue. Closed when it may send its claim.
	element           *list.Element
}

func (ls *lines) join(t *turn, key string, waits bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byKey[key]
	if l == nil {
		l = &line{key: key}
		ls.byKey[key] = l
	}
	t.line = l
	l.turns++
	if waits && (l.callers.Len() > 0 || !ls.admit(t)) {
		t.stage, t.admitted, t.element = inLine, make(chan struct{}), l.callers.PushBack(t)
	}
}

// admit counts the claim of the first caller of a line, if that claim may be sent.
func (ls *lines) admit(t *turn) bool {
	l := t.line
	switch {
	case l.waiting == 0 && l.owners == 0:
	case l.waiting > 0 && l.isShared != t.isShared:
		// Claims can pass each other on their way, and a reader must not pass a writer.
		return false
	case l.waiting >= sharedClaimsMax || (l.waiting >= claimsMax && !t.isShared):
		return false
	case ls.spares == sparesMax:
		if l.starved == nil {
			l.starved = ls.starved.PushBack(l)
		}
		return false
	default:
		t.isSpare = true
		ls.spares++
	}
	t.stage, l.isShared = waiting, t.isShared
	l.waiting++
	return true
}

func (ls *lines) serve(l *line) {
	for first := l.callers.Front(); first != nil && ls.admit(first.Value.(*turn)); first = l.callers.Front() {
		close(l.callers.Remove(first).(*turn).admitted)
	}
}

// hold records a grant.
func (ls *lines) hold(t *turn, self Holder) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	t.line.holder = self
	ls.move(t, holding)
}

// leave ends a turn, at any stage.
func (ls *lines) leave(t *turn) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.move(t, ended)
}

func (ls *lines) move(t *turn, to stage) {
	l := t.line
	switch {
	case l == nil || t.stage == ended:
		return
	case t.stage == inLine:
		l.callers.Remove(t.element)
	case t.stage == waiting:
		if l.waiting--; t.isSpare {
			ls.spares--
		}
	case t.stage == holding && !t.isShared:
		l.owners--
	}
	if t.stage = to; to == holding && !t.isShared {
		l.owners++
	} else if to == ended {
		l.turns--
	}
	if l.turns == 0 {
		delete(ls.byKey, l.key)
		ls.unstarve(l)
	}
	// The lines that have been waiting for a spare go first, or one busy key could keep it.
	for ls.spares < sparesMax && ls.starved.Len() > 0 {
		first := ls.starved.Front().Value.(*line)
		ls.unstarve(first)
		ls.serve(first)
	}
	ls.serve(l)
}

func (ls *lines) unstarve(l *line) {
	if l.starved != nil {
		ls.starved.Remove(l.starved)
		l.starved = nil
	}
}

// hear records who holds the key.
func (ls *lines) hear(t *turn, holder Holder) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	t.line.holder = holder
}

// lastHolder returns nil if no holder has been heard of.
func (ls *lines) lastHolder(t *turn) *Holder {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if holder := t.line.holder; holder != (Holder{}) {
		return &holder
	}
	return nil
}

// mayInquire tells whether a caller should ask who holds the key, because no other has done so within this time.
// A shared lock or a pool may have room for all its callers, so each of those asks for itself.
func (ls *lines) mayInquire(t *turn, within time.Duration) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !t.isShared && time.Since(t.line.inquired) < within {
		return false
	}
	t.line.inquired = time.Now()
	return true
}
