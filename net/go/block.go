package palisade

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// A block is work that a close waits for. Each level of a grant is a block until it is released. A callback is a
// further block, because its work can outlast both a loss and a release.
type block struct {
	hold         *Hold
	isCallback   bool
	delaysSignal bool // False for a leadership or a member's place, which lasts until it is told to stop.
}

// openBlocks is what closing a client waits for.
type openBlocks struct {
	signal     context.Context // Ends when a close tells all work to stop. No block begins afterwards.
	giveSignal context.CancelCauseFunc
	changed    chan struct{} // Full if a block or a pending call has ended since Close last looked.

	mu        sync.Mutex
	open      map[*block]bool
	pending   int    // Acquisitions and releases. The end of the session would leave their keys in quarantine.
	afterLast func() // Finishes a Close that has given up on the open blocks.
}

func newOpenBlocks() *openBlocks {
	bs := &openBlocks{changed: make(chan struct{}, 1), open: map[*block]bool{}}
	bs.signal, bs.giveSignal = context.WithCancelCause(context.Background())
	return bs
}

// enter begins a block, unless the signal has been given.
func (bs *openBlocks) enter(b *block) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.signal.Err() != nil {
		return false
	}
	bs.open[b] = true
	return true
}

// leave ends a block, if it is open. The last block finishes a Close that has given up. It does so in this goroutine,
// because the program may exit as soon as the block's call returns.
func (bs *openBlocks) leave(b *block) {
	if finishClose := bs.remove(b); finishClose != nil {
		finishClose()
	}
}

func (bs *openBlocks) remove(b *block) (finishClose func()) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if delete(bs.open, b); len(bs.open) == 0 {
		finishClose, bs.afterLast = bs.afterLast, nil
	}
	nudge(bs.changed)
	return finishClose
}

func (bs *openBlocks) addPending(count int) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.pending += count; bs.pending == 0 {
		nudge(bs.changed)
	}
}

// awaitLocked waits until isReached is true or ctx ends. It unlocks the mutex in between.
func (bs *openBlocks) awaitLocked(ctx context.Context, isReached func() bool) {
	for !isReached() && ctx.Err() == nil {
		bs.mu.Unlock()
		select {
		case <-bs.changed:
		case <-ctx.Done():
		}
		bs.mu.Lock()
	}
}

func (bs *openBlocks) hasLocked(matches func(*block) bool) bool {
	for b := range bs.open {
		if matches(b) {
			return true
		}
	}
	return false
}

// signalAfter gives the signal when no open block delays it, or when ctx ends.
func (bs *openBlocks) signalAfter(ctx context.Context, delays func(*block) bool) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.awaitLocked(ctx, func() bool { return !bs.hasLocked(delays) })
	bs.giveSignal(ErrClosed)
	for b := range bs.open {
		b.hold.end(ErrClosed)
	}
}

// await waits until no open block matches, or ctx ends. It returns all blocks that are open then.
func (bs *openBlocks) await(ctx context.Context, matches func(*block) bool) []*block {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.awaitLocked(ctx, func() bool { return !bs.hasLocked(matches) })
	return slices.Collect(maps.Keys(bs.open))
}

// awaitPending waits until no call is pending, or ctx ends.
func (bs *openBlocks) awaitPending(ctx context.Context) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.awaitLocked(ctx, func() bool { return bs.pending == 0 })
}

// giveUp returns the keys of the open blocks. If there are any, the last of those blocks will call afterLast.
func (bs *openBlocks) giveUp(afterLast func()) (keys []string) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for b := range bs.open {
		keys, bs.afterLast = append(keys, b.hold.key), afterLast
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
