package palisade

import (
	"context"
	"fmt"
)

var errForced = fmt.Errorf("%w: an operator has released the key by force", ErrLost)

// A task is work for the cluster that goes on whether or not its caller still waits. It ends with its session.
type task struct {
	done chan struct{}
	err  error
}

func (s *session) start(work func() error) *task {
	t := &task{done: make(chan struct{})}
	s.carryOut(t, work)
	return t
}

func (s *session) carryOut(t *task, work func() error) {
	finish := func(err error) {
		t.err = err
		close(t.done)
	}
	if !s.client.spawn(func() { finish(work()) }) {
		finish(ErrClosed)
	}
}

func (s *session) await(ctx context.Context, t *task) error {
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return s.client.proxies.unanswered(ctx)
	}
}

// claim returns the hold of a ticket. It is on record before the claim is sent, so a loss can overtake the grant.
func (p *part) claim(ticket uint64) *Hold {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.claims[ticket] == nil {
		p.claims[ticket] = newHold(p, func() error {
			defer p.forget(ticket)
			return p.release(ticket)
		})
	}
	return p.claims[ticket]
}

// forget drops a claim whose ticket is finished.
func (p *part) forget(ticket uint64) {
	p.mu.Lock()
	h := p.claims[ticket]
	delete(p.claims, ticket)
	p.mu.Unlock()
	if h != nil {
		h.end(ErrReleased)
	}
}

// release finishes a ticket. No refusal stops it: a claim that stayed would be renewed for as long as the client lives.
func (p *part) release(ticket uint64) error {
	for round := 0; ; round++ {
		answer, err := call[struct {
			Outcome string `json:"outcome"`
		}](p.ctx, p, "/v1/release", fields{"ticket": ticket}, 0)
		switch {
		case err == nil && answer.Outcome == "forced":
			return errForced
		case err == nil:
			return nil
		case !pause(p.ctx, round):
			return context.Cause(p.ctx)
		}
	}
}

// write carries a write out under a ticket of its own. It returns that ticket if it may not be finished, or else 0.
func (p *part) write(ctx context.Context, path string, request fields) (uint64, error) {
	for ctx.Err() == nil {
		ticket := p.tickets.Add(1)
		request["ticket"] = ticket
		_, err := call[struct{}](ctx, p, path, request, 0)
		finished := refused(err, "ticket_finished")
		switch {
		case err == nil:
			return 0, nil
		case finished == nil:
			return ticket, err
		case finished.Ticket != ticket:
			return 0, err
		case finished.Outcome == "done":
			return 0, nil
		}
		// The real answer was missed, and a new ticket gets it again.
	}
	return 0, p.client.proxies.unanswered(ctx)
}
