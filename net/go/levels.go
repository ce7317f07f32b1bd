package palisade

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// levels are the holds of one grant, and what these holds share. The key is released when the last level ends.
// Only a lock that was re-entered has more than one level.
type levels struct {
	session  *session
	key      string
	giveUp   func() *task            // Tells the cluster, once.
	isGiven  atomic.Bool             // The application has the key, and no longer waits for it.
	overheld atomic.Bool             // The longest hold is over, which the release tells the cluster.
	limit    atomic.Pointer[maxHold] // Nil without a longest hold.
	first    *Hold
	trace    *trace // Set before the application gets the key.

	hasQuarantine bool

	mu           sync.Mutex
	inner        map[*Hold]bool // The other levels that have not been released.
	hasLeftFirst bool           // The application has ended the first level, which a loss does not do.
	cause        error          // Set when all levels have ended.
	takenOver    []FenceTarget  // The resources at which the grant has taken over.

	// The first write makes these.
	writing chan struct{}   // Full during a write.
	held    context.Context // Ends with the last level, but not at the signal.
	endHeld context.CancelCauseFunc
}

func (ls *levels) prepareWrites() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.writing != nil {
		return
	}
	ls.writing = make(chan struct{}, 1)
	if ls.held, ls.endHeld = context.WithCancelCause(ls.session.ctx); ls.cause != nil {
		ls.endHeld(ls.cause)
	}
}

// ended returns why the key is no longer held at any level, or nil. It does not read the clock.
func (ls *levels) ended() error {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.endedLocked()
}

func (ls *levels) endedLocked() error { return cmp.Or(ls.cause, context.Cause(ls.session.ctx)) }

// check reads the clock, and ends all levels if their time is over. It returns the time that is left.
func (ls *levels) check() time.Duration {
	left := ls.session.remaining()
	if limit := ls.limit.Load(); limit != nil && ls.ended() == nil {
		left = min(left, limit.check())
	}
	return left
}

// enter adds a level, unless all levels have ended.
func (ls *levels) enter(grants []*Grant) (*Hold, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if err := ls.endedLocked(); err != nil {
		return nil, err
	}
	h := &Hold{levels: ls, grants: grants}
	h.ctx, h.end = context.WithCancelCause(ls.session.ctx)
	if ls.inner == nil {
		ls.inner = map[*Hold]bool{}
	}
	ls.inner[h] = true
	return h, nil
}

// leave ends one level. It returns the release of the key, or nil while another level is open.
func (h *Hold) leave() *task {
	defer h.session.client.blocks.leave(&h.block) // Last, so that a close finds the release.
	h.check()
	h.mu.Lock()
	h.end(cmp.Or(h.endedLocked(), ErrReleased))
	delete(h.inner, h)
	h.hasLeftFirst = h.hasLeftFirst || h == h.first
	isLast := len(h.inner) == 0 && h.hasLeftFirst
	if isLast {
		h.endAllLocked(ErrReleased)
	}
	h.mu.Unlock()
	if !isLast {
		return nil
	}
	return h.giveUp()
}

func (ls *levels) endAll(cause error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.endAllLocked(cause)
}

func (ls *levels) endAllLocked(cause error) {
	if ls.cause != nil {
		return
	}
	ls.cause = cmp.Or(ls.endedLocked(), cause)
	end := func(h *Hold) {
		if h.end(ls.cause); ls.endsBlocks(ls.cause) {
			if finishClose := ls.session.client.blocks.remove(&h.block); finishClose != nil {
				go finishClose() // This caller must not wait.
			}
		}
	}
	end(ls.first)
	for h := range ls.inner {
		end(h)
	}
	if ls.held != nil {
		ls.endHeld(ls.cause)
	}
	if limit := ls.limit.Load(); limit != nil {
		limit.forgetKey()
	}
}

// endsBlocks is true for a loss, after which the program may never release the key. But only a release shows that work
// with quarantine has ended.
func (ls *levels) endsBlocks(cause error) bool {
	return cause != ErrReleased && !ls.hasQuarantine && !errors.Is(cause, ErrClosed)
}

// stop ends all levels, and only then lets the cluster give the key to another.
func (ls *levels) stop(cause error) {
	ls.session.remaining()
	ls.endAll(cause)
	ls.giveUp()
}

// lose gives up a key that is lost while its session lives on.
func (ls *levels) lose(cause error) {
	if ls.session.remaining() == 0 {
		ls.endAll(cause) // The work may still be stopping, so the release is left to the application.
		return
	}
	if ls.ended() == nil && ls.key != "" {
		ls.session.client.proxies.log(slog.LevelWarn, "lost a key", "key", ls.key, "error", cause)
	}
	ls.stop(cause)
}
