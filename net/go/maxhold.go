package palisade

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A maxHold is the longest hold of one or more keys.
type maxHold struct {
	now    func() time.Duration
	until  time.Duration
	expire func()
	timer  *time.Timer
	keys   atomic.Int64 // How many are still held.
}

// forgetKey stops the timer after the last key, because the timer keeps the holds in memory.
func (l *maxHold) forgetKey() {
	if l.keys.Add(-1) == 0 {
		l.timer.Stop()
	}
}

// check returns the time that is left, and gives the keys up if there is none.
func (l *maxHold) check() time.Duration {
	left := l.until - l.now()
	if left <= 0 {
		l.expire()
	}
	return max(left, 0)
}

// limitHolds gives holds up after longest, unless that is 0. It calls tell before it releases any of them.
func (c *Client) limitHolds(longest time.Duration, tell context.CancelCauseFunc, holds ...*Grant) {
	if longest == 0 || len(holds) == 0 {
		return
	}
	limit := &maxHold{now: c.proxies.now, until: c.proxies.now() + min(longest, foreverHold)}
	limit.expire = sync.OnceFunc(func() {
		cause := fmt.Errorf("%w: the maximum hold time of %v was exceeded; "+
			"hint: finish the work sooner, or raise MaxHold", ErrLost, longest)
		for _, h := range holds {
			if h.ended() == nil {
				h.overheld.Store(true)
			}
		}
		if tell != nil {
			tell(cause)
		}
		for _, h := range holds {
			h.lose(cause)
		}
	})
	limit.timer = time.AfterFunc(longest, limit.expire)
	limit.keys.Store(int64(len(holds)))
	for _, h := range holds {
		h.limit.Store(limit)
	}
}

// foreverHold keeps the sum of a longest hold and the clock from overflowing.
const foreverHold = 100 * 365 * 24 * time.Hour

func checkMaxHold(longest time.Duration) error {
	if longest < 0 {
		return fmt.Errorf("palisade: MaxHold must not be negative, but is %v; hint: use 0 for no limit", longest)
	}
	return nil
}
