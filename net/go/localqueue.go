package palisade

import (
	"container/list"
	"sync"
	"time"
)

// With a second claim in the cluster's queue, the key passes on without a further request. All consecutive readers are
// sent, or later writers would overtake them.
const (
	claimsMax     = 2  // Of a session that wait for one key.
	poolClaimsMax = 16 // The same for a pool.

	// A caller with more time left than this never loses its position to a later caller.
	lateMax = 250 * time.Millisecond
)

// localQueues order the callers of a session by key, so that only a few of them have a claim in the cluster.
type localQueues struct {
	mu    sync.Mutex
	byKey map[string]*localQueue
}

// A localQueue is all that a session has to do with one key.
type localQueue struct {
	key      string
	callers  list.List     // Their turns, the oldest first.
	late     list.List     // Callers that were passed over, because their grant would come after their deadline.
	delay    time.Duration // The longest recent time that a claim of a queued caller has waited.
	turns    int           // Those that have not ended.
	waiting  int           // Claims that were sent and wait.
	isShared bool          // Of the claims that wait.

	holder   Holder // Who was last heard to hold the key, if anybody.
	inquired time.Time

	own     Holder   // The session's latest grant.
	left    uint64   // The highest epoch that the session has given up.
	curious []*trace // Of callers that have joined while no holder was known.
}

// A stage is how far a caller has got.
type stage uint8

const (
	trying stage = iota // It skips the queue, because it does not want to wait.
	inQueue
	passedOver
	waiting
	holding
	ended
)

// A turn is the way of one caller through a queue.
type turn struct {
	queue    *localQueue
	stage    stage
	isShared bool
	isReader bool          // It wants a shared lock, and not a place in a pool.
	admitted chan struct{} // Nil unless the caller had to queue. Closed when it may send its claim.
	element  *list.Element
	deadline time.Time // Zero if there is none.
	since    time.Time // Of a caller that had to queue: when it joined, and later when it was admitted.
	epoch    uint64    // Of its grant.
	trace    *trace
}

// isLate tells whether a claim that is sent now would probably be granted just as its caller gives up.
func (t *turn) isLate() bool {
	return !t.deadline.IsZero() && time.Until(t.deadline) < min(2*t.queue.delay, t.deadline.Sub(t.since)/2, lateMax)
}

func (qs *localQueues) join(t *turn, key string, waits bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byKey[key]
	if q == nil {
		q = &localQueue{key: key}
		qs.byKey[key] = q
	}
	t.queue = q
	q.turns++
	if waits && (q.callers.Len() > 0 || !q.admit(t)) {
		t.stage, t.admitted, t.element = inQueue, make(chan struct{}), q.callers.PushBack(t)
		t.since = time.Now()
		q.introduce(t.trace)
	}
}

// introduce tells a caller that queues whom it waits behind, now or when that becomes known.
func (q *localQueue) introduce(t *trace) {
	switch {
	case t == nil:
	case q.own.Epoch > q.left:
		t.meet(q.own)
	case q.holder.Epoch > q.left:
		t.meet(q.holder)
	default:
		q.curious = append(q.curious, t)
	}
}

func (q *localQueue) learn(holder Holder) {
	for _, t := range q.curious {
		t.meet(holder)
	}
	q.holder, q.curious = holder, nil
}

// admit counts the claim of the first caller of a queue, if that claim may be sent.
func (q *localQueue) admit(t *turn) bool {
	switch {
	case q.waiting > 0 && q.isShared != t.isShared:
		// Claims can pass each other on their way, and a reader must not pass a writer.
		return false
	case t.isReader:
	case q.waiting >= poolClaimsMax || (q.waiting >= claimsMax && !t.isShared):
		return false
	}
	t.stage, q.isShared = waiting, t.isShared
	q.waiting++
	return true
}

// serve admits callers in order. On an overloaded key, the oldest caller is always about to give up, so late callers
// get their turn only when no other caller wants the key.
func (q *localQueue) serve() {
	for q.callers.Len() > 0 {
		if t := q.callers.Front().Value.(*turn); t.isLate() {
			q.callers.Remove(t.element)
			t.stage, t.element = passedOver, q.late.PushBack(t)
		} else if !q.admitFirst(&q.callers) {
			return
		}
	}
	if q.late.Len() > 0 && q.waiting == 0 {
		q.admitFirst(&q.late)
	}
}

func (q *localQueue) admitFirst(callers *list.List) bool {
	t := callers.Front().Value.(*turn)
	if !q.admit(t) {
		return false
	}
	callers.Remove(t.element)
	t.since = time.Now()
	close(t.admitted)
	return true
}

// hold records a grant.
func (qs *localQueues) hold(t *turn, self Holder) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	t.queue.own, t.epoch = self, self.Epoch
	t.queue.learn(self)
	qs.move(t, holding)
}

// leave ends a turn, at any stage.
func (qs *localQueues) leave(t *turn) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.move(t, ended)
}

func (qs *localQueues) move(t *turn, to stage) {
	if t == nil || t.stage == ended {
		return
	}
	q := t.queue
	switch t.stage {
	case inQueue:
		q.callers.Remove(t.element)
	case passedOver:
		q.late.Remove(t.element)
	case waiting:
		if q.waiting--; t.admitted != nil {
			q.delay = max(time.Since(t.since), q.delay-q.delay/16)
		}
	case holding:
		q.left = max(q.left, t.epoch)
	}
	if t.stage = to; to == ended {
		q.turns--
	}
	if q.turns == 0 {
		delete(qs.byKey, q.key)
	}
	q.serve()
}

// hear records who holds the key.
func (qs *localQueues) hear(t *turn, holder Holder) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	t.trace.meet(holder)
	t.queue.learn(holder)
}

// lastHolder returns nil if no holder has been heard of.
func (qs *localQueues) lastHolder(t *turn) *Holder {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if holder := t.queue.holder; holder != (Holder{}) {
		return &holder
	}
	return nil
}

// mayInquire tells whether a caller should ask who holds the key, because no other has done so within this time.
// A shared lock or a pool may have room for all its callers, so each of those asks for itself.
func (qs *localQueues) mayInquire(t *turn, within time.Duration) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if !t.isShared && time.Since(t.queue.inquired) < within {
		return false
	}
	t.queue.inquired = time.Now()
	return true
}
