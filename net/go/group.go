package palisade

import (
	"context"
	"sync"
)

// A group is a set of goroutines that end together.
type group struct {
	ctx    context.Context // Ends when the group is told to stop.
	cancel context.CancelCauseFunc

	mu      sync.Mutex
	running sync.WaitGroup
}

func newGroup() *group {
	g := &group{}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	return g
}

// spawn runs work in a goroutine, unless the group has been told to stop.
func (g *group) spawn(work func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.running.Go(work)
	return true
}

// stop ends the group's context, and waits for its goroutines.
func (g *group) stop() {
	g.mu.Lock()
	g.cancel(ErrClosed)
	g.mu.Unlock()
	g.running.Wait()
}
