package palisade

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// Timers stand still while the machine sleeps, so whoever waits for a lease looks at the clock this often.
const glance = 250 * time.Millisecond

// never is later than any time on the client's clock.
const never = time.Duration(math.MaxInt64)

// A steppedClock is the monotonic clock plus all steps that the wall clock has made forwards. It serves where no clock
// of the system counts a suspend. A correction of the wall clock can end a lease early, but never late.
type steppedClock struct {
	mu          sync.Mutex
	skew, steps time.Duration
}

func (c *steppedClock) read(monotonic, wall time.Duration) time.Duration {
	const noise = 10 * time.Millisecond
	if step := wall - monotonic - c.skew; step > noise {
		c.steps += step
	}
	c.skew = wall - monotonic
	return monotonic + c.steps
}

var (
	started = time.Now()
	stepped steppedClock
)

func sinceStart() time.Duration {
	stepped.mu.Lock()
	defer stepped.mu.Unlock()
	now := time.Now()
	return stepped.read(now.Sub(started), now.Round(0).Sub(started.Round(0)))
}

// sleep tells whether the time passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// backoff is the pause after so many earlier rounds of failures: at most a second, with jitter.
func backoff(round int) time.Duration {
	most := min(25*time.Millisecond<<min(round, 6), time.Second)
	return most/2 + rand.N(most/2)
}

func pause(ctx context.Context, round int) bool {
	return sleep(ctx, backoff(round))
}

// within returns a context that also ends with other, and then has its cause. Call release when it is not needed.
func within(ctx, other context.Context) (_ context.Context, cancel context.CancelCauseFunc, release func()) {
	ctx, cancel = context.WithCancelCause(ctx)
	follow := func() { cancel(context.Cause(other)) }
	if other.Err() != nil {
		follow()
	}
	stop := context.AfterFunc(other, follow)
	return ctx, cancel, func() {
		stop()
		cancel(nil)
	}
}
