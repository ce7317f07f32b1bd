package palisadelock

import (
	"context"

	"palisade.invalid/palisade"
)

// A campaign keeps a position in the queue between the elector's calls of Get.
type campaign struct {
	ctx     context.Context // Ends when the elector stops waiting, or with the error of the campaign.
	end     context.CancelCauseFunc
	leaders chan *palisade.Leader // Has the latest other leader, until the elector has heard of it.

	elected    chan struct{} // Closed when the next fields are set.
	leadership *palisade.Leadership
	keep       func() bool // Keeps the end of ctx from resigning, and tells whether that was in time.
}

// startCampaign takes the context of the elector's first Get, which lasts for as long as the elector waits to lead.
func (l *Lock) startCampaign(ctx context.Context) *campaign {
	c := &campaign{leaders: make(chan *palisade.Leader, 1), elected: make(chan struct{})}
	c.ctx, c.end = context.WithCancelCause(ctx)
	go func() {
		leadership, err := l.client.Campaign(c.ctx, l.key, l.identity)
		if err != nil {
			c.end(err)
			return
		}
		c.leadership, c.keep = leadership, context.AfterFunc(c.ctx, func() { resign(leadership) })
		close(c.elected)
	}()
	go func() {
		for leader, err := range l.client.Observe(c.ctx, l.key) {
			if err != nil {
				c.end(err)
			}
			// An elector that heard its own identity would take itself for the leader. A killed namesake may still lead.
			if leader != nil && leader.Value != l.identity {
				select {
				case <-c.leaders:
				default:
				}
				c.leaders <- leader
			}
		}
	}()
	return c
}

// resign has nobody to report to. If the cluster is not told, the session has ended, and that frees the key.
func resign(leadership *palisade.Leadership) {
	_ = leadership.Resign(context.Background())
}
