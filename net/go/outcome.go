package palisade

import (
	"context"
	"errors"
	"strings"
)

// sendWrite sends a write under a new ticket, and sees to it that the ticket is finished. It tells whether a write
// that has failed may have been applied, or may still be. The caller interprets a ticket that was finished before.
func (s *session) sendWrite(ctx context.Context, r request) (c *call, isInDoubt bool, err error) {
	if ctx.Err() != nil {
		return nil, false, context.Cause(ctx)
	}
	if err := s.abandoned.await(ctx, s.ctx, s.client.proxies); err != nil {
		return nil, false, err
	}
	if r.ticket = s.tickets.Add(1); r.onTicket != nil {
		r.onTicket(r.ticket)
	}
	c = s.newCall(r)
	_, err = s.client.proxies.ask(ctx, s.ctx, s.lane, c)
	if err == nil || c.answer.isRefused("guard_failed", "ticket_finished") {
		return c, false, err
	}
	switch {
	case c.flight.Load() == nil:
	case c.answer.isRefused("class_mismatch", "owned_by_other", "ticket_mismatch"):
		// Only the state machine gives these answers, after it has looked the ticket up.
	case c.unheard.Load() > 0 || errors.Is(err, ErrLost) || !errors.As(err, new(*refusal)):
		s.abandoned.add(s, r.ticket)
		return c, true, err
	}
	s.client.routines.spawn(func() {
		_, _ = s.client.proxies.ask(context.Background(), s.ctx, s.lane, s.newRelease(r.ticket))
	})
	return c, false, err
}

// change carries out a guarded write. Every error but an [*unknownOutcome] proves that nothing was changed.
func (s *session) change(ctx context.Context, r request) (revision uint64, err error) {
	c, isInDoubt, err := s.sendWrite(ctx, r)
	if err == nil {
		return c.answer.result.(uint64), nil
	}
	if no := refused(err, "ticket_finished"); no != nil && no.Outcome != "refused" && no.Outcome != "cancelled" {
		isInDoubt, err = true, errors.New("the cluster no longer knows the outcome")
	}
	if !isInDoubt {
		return 0, err
	}
	// The error never matches ErrLost or a refusal, which would say that nothing was changed.
	unknown := &unknownOutcome{why: err, matches: []error{ErrUnavailable}}
	if ctx.Err() != nil {
		unknown.matches = append(unknown.matches, ctx.Err())
	}
	if errors.Is(err, ErrClosed) {
		unknown.matches = append(unknown.matches, ErrClosed)
	}
	return 0, unknown
}

// write carries out a write that only the holder of its key can make, so that a repeat does no harm.
func (s *session) write(ctx context.Context, r request) error {
	for isForgotten := false; ; {
		c, isInDoubt, err := s.sendWrite(ctx, r)
		switch finished := refused(err, "ticket_finished"); {
		case err == nil:
			return nil
		case finished != nil && c != nil && finished.Ticket == c.ticket:
			if finished.Outcome == "done" {
				return nil
			}
			// The real answer was missed, and a new ticket gets it again.
			isForgotten = isForgotten || finished.Outcome == "unknown"
		case isInDoubt || isForgotten:
			return &unknownOutcome{why: err, matches: []error{err}}
		default:
			return err
		}
	}
}

// An unknownOutcome is [ErrUnknownOutcome] with its reason.
type unknownOutcome struct {
	why     error
	matches []error
}

func (e *unknownOutcome) Error() string {
	return withHint(ErrUnknownOutcome.Error()+": "+strings.TrimPrefix(e.why.Error(), "palisade: "),
		"the write can still arrive, so retry only with the same revision guard, or if a repeat does no harm")
}

func (e *unknownOutcome) Is(target error) bool { return target == ErrUnknownOutcome }

func (e *unknownOutcome) Unwrap() []error { return e.matches }
