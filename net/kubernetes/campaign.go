package palisadelock

import (
	"context"
	"errors"
	"time"

	"palisade.invalid/palisade"
)

// A campaign watches the election between the elector's calls of Get. It stays out of the election's queue, where a
// candidate that has died would still be elected, and would then block the others until its session expired.
type campaign struct {
	ctx     context.Context // Ends when the elector stops waiting, or with the error of the watch.
	end     context.CancelCauseFunc
	leaders chan *palisade.Leader // Has the latest leader, or nil for a vacancy, until the elector asks.

	// Set under the lock's mutex when the campaign is won.
	leadership *palisade.Leadership
	keep       func() bool // Keeps the end of ctx from resigning, and tells whether that was in time.
}

// startCampaign takes the context of the elector's first Get, which lasts for as long as the elector waits to lead.
func (l *Lock) startCampaign(ctx context.Context) *campaign {
	c := &campaign{leaders: make(chan *palisade.Leader, 1)}
	c.ctx, c.end = context.WithCancelCause(ctx)
	go func() {
		for leader, err := range l.client.Observe(c.ctx, l.key) {
			if err != nil {
				c.end(err)
				return
			}
			select {
			case <-c.leaders:
			default:
			}
			c.leaders <- leader
		}
	}()
	return c
}

// await returns a new leader to report, or nil when the campaign is won.
func (l *Lock) await(ctx context.Context, c *campaign) (*palisade.Leader, error) {
	for {
		leadership, err := l.client.TryCampaign(ctx, l.key, l.identity)
		if err == nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			c.leadership, c.keep = leadership, context.AfterFunc(c.ctx, func() { resign(leadership) })
			return nil, nil
		}
		if !errors.Is(err, palisade.ErrBusy) {
			return nil, err
		}
		select {
		case leader := <-c.leaders:
			// An elector that heard its own identity would take itself for the leader. A killed namesake may still lead.
			if leader != nil && leader.Value != l.identity {
				return leader, nil
			}
		case <-time.After(l.recheck):
		case <-c.ctx.Done():
			return nil, context.Cause(c.ctx)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// resign ends the leadership, and does not wait while the client tells the cluster.
func resign(leadership *palisade.Leadership) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = leadership.Resign(ctx)
}
