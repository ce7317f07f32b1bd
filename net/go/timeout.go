package palisade

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A wait can have two limits. At the deadline of its context, the call must return. At the end of its Wait option, the
// call only stops waiting for another holder, and still gets the answer to its request.

// How long before its deadline a caller that waits asks who holds the key, at most.
const inquiryTime = 500 * time.Millisecond

var (
	errWaitOver = errors.New("the key is still held at the end of the wait")
	errSilent   = fmt.Errorf("no response at the end of the wait: %w", context.DeadlineExceeded)
)

// endOfWait returns the zero time for a Wait option that is not set.
func endOfWait(wait time.Duration) time.Time {
	if wait == 0 {
		return time.Time{}
	}
	return time.Now().Add(min(wait, foreverHold))
}

// untilGraceAfter limits the requests of a wait, which may have ended already.
func untilGraceAfter(ctx context.Context, until time.Time) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, max(time.Until(until), 0)+grace, errSilent)
}

func (w *wish) isOver() bool { return !w.until.IsZero() && time.Until(w.until) <= 0 }

// end returns the earlier of the two limits, or the zero time.
func (w *wish) end(ctx context.Context) time.Time {
	if deadline, has := ctx.Deadline(); has && (w.until.IsZero() || deadline.Before(w.until)) {
		return deadline
	}
	return w.until
}

// alarm rings when the caller should ask for the last time who holds the key. Under a deadline, that is earlier by
// lead, because the call has to end on time.
func (w *wish) alarm(ctx context.Context) (alarm <-chan time.Time, lead time.Duration) {
	end := w.end(ctx)
	if end.IsZero() {
		return nil, 0
	}
	left := time.Until(end)
	if lead = min(left/2, inquiryTime); end.Equal(w.until) {
		return time.After(left), lead
	}
	return time.After(left - lead), lead
}

// shorten makes a request return in time. Its answer tells a key that is held from a cluster that is away.
func (w *wish) shorten(ctx context.Context, wait time.Duration) time.Duration {
	if deadline, has := ctx.Deadline(); has && w.holder == nil {
		wait = min(wait, time.Until(deadline)/4)
	}
	if !w.until.IsZero() {
		wait = min(wait, time.Until(w.until))
	}
	return max(wait, time.Millisecond)
}
