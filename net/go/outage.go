package palisade

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"
)

// An outageWatch tells a job's wait for the cluster from its wait behind a running job. It warns of a lasting outage,
// and ends that outage's wait when the job's next slot is due. A nil outageWatch is for a call that does not wait.
type outageWatch struct {
	ps        *proxies
	key       string
	queuedIn  atomic.Pointer[session] // Nil until the call has been queued.
	hasWarned atomic.Bool
}

// during returns the context for one step of the call. nextSlot is a time on the client's clock.
func (o *outageWatch) during(ctx context.Context, nextSlot time.Duration) (_ context.Context, done func()) {
	if o == nil {
		return ctx, func() {}
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	o.queuedIn.Store(nil)
	o.ps.routines.spawn(func() {
		for since := never; sleep(ctx, glance); {
			if s := o.queuedIn.Load(); s != nil && !s.isFailing() {
				since = never
				continue
			}
			now := o.ps.now()
			since = min(since, now)
			if now-since >= 2*o.ps.routeTime && !o.hasWarned.Swap(true) {
				o.ps.log(slog.LevelWarn, "the job is waiting for the cluster", "key", o.key, "error", o.ps.failures())
			}
			// A failover or an election must not end a call that has waited behind a long run.
			if now >= nextSlot && now-since >= o.ps.patience() {
				giveUp(fmt.Errorf("%w, and the next slot of job %q is due%s",
					ErrUnavailable, unhinted(o.key), enclose(o.ps.failures())))
			}
		}
	})
	return ctx, func() { giveUp(nil) }
}
