package palisade

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// A claim is a spare if it is sent although its session already holds or awaits the key. With a spare in the cluster's
// queue, the key passes on without a further request. Readers need no spares: all of them are sent as far as the
// session has room, or later writers would overtake them.
const (
	claimsMax       = 2  // Of a session that wait for one key.
	sharedClaimsMax = 16 // The same for a pool, and for readers until one has to wait.
	sparesMax       = 64 // Of a session.

	// A caller with more time left than this never loses its position to a later caller.
	lateMax = 250 * time.Millisecond
)

// localQueues order the callers of a session by key, so that only a few of them have a claim in the cluster.
type localQueues struct {
	mu      sync.Mutex
	byKey   map[string]*localQueue
	pacer   pacer
	spares  int
	starved list.List // The queues whose first caller lacks only a spare.
	cramped list.List // The queues whose first caller lacks only room in the session.
	crowded list.List // The queues whose first caller is a reader, while readers have used their share of the room.

	claims, extras int         // The claims of all queues, and those that are not the first of their key.
	extraEnded     time.Time   // When a claim has last ended that another claim of its key can overlap.
	queued         list.List   // The turns that the cluster has queued or the pacer holds back, the oldest first.
	lacking        int         // How much of sessionRoom refusals have shown to be missing.
	limit          int         // Of the cluster, as a recent refusal has named it, or 0.
	regrow         *time.Timer // Resets lacking and limit.

	fullSince        time.Time // The first refusal since an extra claim has ended.
	refused, stalled time.Time // The latest refusal, and the latest that came at least stallTime after fullSince.
}

// A localQueue is all that a session has to do with one key.
type localQueue struct {
	key      string
	callers  list.List     // Their turns, the oldest first.
	late     list.List     // Callers that were passed over, because their grant would come after their deadline.
	delay    time.Duration // The longest recent time that a claim of a queued caller has waited.
	turns    int           // Those that have not ended.
	claims   int           // Turns that wait in the cluster or hold.
	waiting  int           // Claims that were sent and wait.
	owners   int           // Exclusive grants.
	isShared bool          // Of the claims that wait.
	starved  *list.Element
	lacks    *list.List // The list that starved is in.

	// Whether the latest answer has queued a claim. Otherwise readers are paced, so that they fill no session.
	isBlocked bool

	holder   Holder // Who was last heard to hold the key, if anybody.
	inquired time.Time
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
	queue             *localQueue
	stage             stage
	isShared, isSpare bool
	isReader          bool // It wants a shared lock, and not a place in a pool.
	withdraw          context.CancelCauseFunc
	admitted          chan struct{} // Nil unless the caller had to queue. Closed when it may send its claim.
	element           *list.Element
	deadline          time.Time // Zero if there is none.
	since             time.Time // Of a caller that had to queue: when it joined, and later when it was admitted.

	pace     pace
	heldBack *list.Element // Its position in the pacer.
	started  chan struct{} // Closed when the pacer lets it start.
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
	if !waits {
		qs.pacer.noteSent(t)
	} else if q.callers.Len() > 0 || !qs.admit(t) {
		t.stage, t.admitted, t.element = inQueue, make(chan struct{}), q.callers.PushBack(t)
		t.since = time.Now()
	}
}

// admit counts the claim of the first caller of a queue, if that claim may be sent.
func (qs *localQueues) admit(t *turn) bool {
	q := t.queue
	switch {
	case q.waiting > 0 && q.isShared != t.isShared:
		// Claims can pass each other on their way, and a reader must not pass a writer.
		return false
	case q.claims > 0 && !qs.hasRoom():
		q.starve(&qs.cramped)
		return false
	case q.claims > 0 && t.isReader && !qs.admitsReaders():
		q.starve(&qs.crowded)
		return false
	case t.isReader && (q.isBlocked || q.waiting < sharedClaimsMax), q.waiting == 0 && q.owners == 0:
	case q.waiting >= sharedClaimsMax || (q.waiting >= claimsMax && !t.isShared):
		return false
	case qs.spares == sparesMax:
		q.starve(&qs.starved)
		return false
	default:
		t.isSpare = true
		qs.spares++
	}
	t.stage, q.isShared = waiting, t.isShared
	qs.pacer.noteSent(t)
	q.waiting++
	qs.countClaims(q, 1)
	return true
}

func (qs *localQueues) countClaims(q *localQueue, change int) {
	qs.extras += max(q.claims+change, 1) - max(q.claims, 1)
	qs.claims += change
	q.claims += change
}

// serve admits callers in order. On an overloaded key, the oldest caller is always about to give up, so late callers
// get their turn only when no other caller wants the key.
func (qs *localQueues) serve(q *localQueue) {
	for q.callers.Len() > 0 {
		if t := q.callers.Front().Value.(*turn); t.isLate() {
			q.callers.Remove(t.element)
			t.stage, t.element = passedOver, q.late.PushBack(t)
		} else if !qs.admitFirst(&q.callers) {
			return
		}
	}
	if q.late.Len() > 0 && q.waiting == 0 {
		qs.admitFirst(&q.late)
	}
}

func (qs *localQueues) admitFirst(callers *list.List) bool {
	t := callers.Front().Value.(*turn)
	if !qs.admit(t) {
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
	t.queue.holder, t.queue.isBlocked = self, false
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
	qs.pacer.noteMove(t, to)
	if t.stage == waiting || t.stage == holding {
		if q.claims > 1 || (t.stage == holding && q.turns > 1) {
			qs.extraEnded = time.Now()
		}
		qs.countClaims(q, -1)
	}
	switch {
	case t.stage == inQueue:
		q.callers.Remove(t.element)
	case t.stage == passedOver:
		q.late.Remove(t.element)
	case t.stage == waiting:
		if t.admitted != nil {
			q.delay = max(time.Since(t.since), q.delay-q.delay/16)
		}
		if q.waiting--; t.isSpare {
			t.isSpare = false
			qs.spares--
		}
	case t.stage == holding && !t.isShared:
		q.owners--
	}
	switch t.stage = to; to {
	case inQueue:
		t.admitted, t.element, t.since = make(chan struct{}), q.callers.PushFront(t), time.Now()
	case holding:
		if qs.countClaims(q, 1); !t.isShared {
			q.owners++
		}
	case ended:
		q.turns--
	}
	if q.turns == 0 {
		delete(qs.byKey, q.key)
		q.unstarve()
	}
	// The queues that have been waiting for a spare or for room go first, or one busy key could keep it.
	qs.serveStarved()
	qs.serve(q)
}

func (qs *localQueues) serveStarved() {
	for qs.hasRoom() {
		first := qs.cramped.Front()
		if first == nil && qs.admitsReaders() {
			first = qs.crowded.Front()
		}
		if first == nil && qs.spares < sparesMax {
			first = qs.starved.Front()
		}
		if first == nil {
			return
		}
		q := first.Value.(*localQueue)
		q.unstarve()
		qs.serve(q)
	}
}

func (q *localQueue) starve(in *list.List) {
	if q.lacks != in {
		q.unstarve()
		q.lacks, q.starved = in, in.PushBack(q)
	}
}

func (q *localQueue) unstarve() {
	if q.lacks != nil {
		q.lacks.Remove(q.starved)
		q.lacks, q.starved = nil, nil
	}
}

// hear records who holds the key.
func (qs *localQueues) hear(t *turn, holder Holder) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	t.queue.holder = holder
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
