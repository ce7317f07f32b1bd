package palisade

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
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
	return stepped.read(readClocks())
}

// readClocks returns how far the two clocks of package time have moved since the start.
func readClocks() (monotonic, wall time.Duration) {
	now := time.Now()
	return now.Sub(started), time.Duration(now.UnixNano() - started.UnixNano())
}

// A cachedClock spares most readings of a slow clock that counts a suspend. A suspend moves the wall clock, so the fast
// clocks of package time serve for as long as neither of them has moved by cacheTime. A result can be that much too
// high, which is a small part of the margin of a lease.
type cachedClock struct {
	slow func() time.Duration
	last atomic.Pointer[clockReading]
}

type clockReading struct{ monotonic, wall, slow time.Duration }

const cacheTime = time.Millisecond

func (c *cachedClock) read(monotonic, wall time.Duration) time.Duration {
	if last := c.last.Load(); last != nil {
		passed, moved := monotonic-last.monotonic, wall-last.wall
		if min(passed, moved) >= 0 && max(passed, moved) < cacheTime {
			return last.slow + passed
		}
	}
	reading := &clockReading{monotonic, wall, c.slow()}
	c.last.Store(reading)
	return reading.slow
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
