package palisade

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// The cluster limits the claims of a session, whereas the client promises that many different keys. So an extra claim,
// which is any but the first of its key, is sent only while there is room, and gives way to another key.
const (
	sessionRoom  = 1000            // Ephemeral keys or a lower limit can leave less, which only a refusal shows.
	withdrawsMax = 32              // How many extra claims give way after one refusal, because more keys often follow.
	crampedTime  = 5 * time.Second // How long the client goes by a refusal.

	// How long callers wait for room while no extra claim ends.
	stallTime = 10 * time.Second
	// Longer than the pause after which a refused caller retries.
	retriesTime = 2 * time.Second
)

var errWithdrawn = errors.New("the claim has given way to another key")

func isSessionFull(err error) bool {
	no := refused(err, "limit_reached")
	return no != nil && no.isSessionFull()
}

// makeRoom tells whether err is a refusal that extra claims may have caused. If so, it pauses for a retry.
func (s *session) makeRoom(ctx context.Context, err error, round int) bool {
	if !isSessionFull(err) {
		return false
	}
	limit := int(refused(err, "limit_reached").Limit)
	s.mu.Lock()
	keysMax := limit - len(s.keys)
	s.mu.Unlock()
	return s.queues.withdrawExtras(limit, keysMax) && pause(ctx, round)
}

// withdrawExtras returns the newest extra claims that wait to their local queues. It tells whether to expect room.
func (qs *localQueues) withdrawExtras(limit, keysMax int) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.extras == 0 && len(qs.byKey) > keysMax {
		return false
	}
	for e, left := qs.queued.Back(), withdrawsMax; e != nil && left > 0; e = e.Prev() {
		if t := e.Value.(*turn); qs.requeueLocked(t) {
			t.withdraw(errWithdrawn)
			left--
		}
	}
	// A claim takes up room until its release arrives.
	if (qs.extras == 0 && time.Since(qs.extraEnded) > answerTime) || qs.noteRefusal() {
		return false
	}
	qs.limit = limit
	qs.shrink(qs.claims - 1)
	return true
}

// noteRefusal tells whether the session has stalled, as when the readers that fill it all wait for other keys.
func (qs *localQueues) noteRefusal() (hasStalled bool) {
	now := time.Now()
	if qs.extraEnded.After(qs.fullSince) || now.Sub(qs.refused) > stallTime {
		qs.fullSince = now
	}
	qs.refused = now
	if now.Sub(qs.fullSince) >= stallTime {
		qs.stalled = now
	}
	// A stall lasts until all callers have retried, or each reader that fails would restart the wait of the others.
	return now.Sub(qs.stalled) < retriesTime
}

// withdrawable returns the context for a claim that the cluster has queued. Call done when the wait has ended.
func (qs *localQueues) withdrawable(ctx context.Context, t *turn) (_ context.Context, done func()) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.pacer.noteAnswer(t)
	t.queue.isBlocked = true
	qs.serve(t.queue)
	return qs.withdrawableLocked(ctx, t)
}

func (qs *localQueues) withdrawableLocked(ctx context.Context, t *turn) (_ context.Context, done func()) {
	ctx, t.withdraw = context.WithCancelCause(ctx)
	element := qs.queued.PushBack(t)
	return ctx, func() {
		t.withdraw(nil)
		qs.mu.Lock()
		defer qs.mu.Unlock()
		qs.queued.Remove(element)
	}
}

// requeue tells whether a claim for which there is no room is an extra claim. If so, its caller waits for another turn.
func (qs *localQueues) requeue(t *turn) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.requeueLocked(t)
}

func (qs *localQueues) requeueLocked(t *turn) bool {
	if t.stage != waiting || t.queue.claims == 1 {
		return false
	}
	qs.shrink(qs.claims - 1)
	qs.move(t, inQueue)
	return true
}

func (qs *localQueues) hasRoom() bool { return qs.claims < sessionRoom-qs.lacking }

// admitsReaders leaves some room, because readers may need other keys before they can release theirs.
func (qs *localQueues) admitsReaders() bool { return qs.extras < cmp.Or(qs.limit, sessionRoom)*9/10 }

// shrink lowers the room for a while.
func (qs *localQueues) shrink(room int) {
	qs.lacking = max(qs.lacking, sessionRoom-room)
	if qs.regrow != nil {
		qs.regrow.Stop()
	}
	qs.regrow = time.AfterFunc(crampedTime, func() {
		qs.mu.Lock()
		defer qs.mu.Unlock()
		qs.lacking, qs.limit = 0, 0
		qs.serveStarved()
	})
}
