package palisade

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A holdLimit is the longest hold of one or more keys.
type holdLimit struct {
	now    func() time.Duration
	until  time.Duration
	expire func()
}

// check returns the time that is left, and gives the keys up if there is none.
func (l *holdLimit) check() time.Duration {
	left := l.until - l.now()
	if left <= 0 {
		l.expire()
	}
	return max(left, 0)
}

// limitHolds gives holds up after maxHold, unless that is 0. It calls tell before it releases any of them.
func (c *Client) limitHolds(maxHold time.Duration, tell context.CancelCauseFunc, holds ...*Hold) {
	if maxHold == 0 {
		return
	}
	limit := &holdLimit{now: c.proxies.now, until: c.proxies.now() + min(maxHold, foreverHold)}
	limit.expire = sync.OnceFunc(func() {
		cause := fmt.Errorf("%w: the maximum hold time of %v was exceeded; "+
			"hint: finish the work sooner, or raise MaxHold", ErrLost, maxHold)
		if tell != nil {
			tell(cause)
		}
		for _, h := range holds {
			h.lose(cause)
		}
	})
	timer := time.AfterFunc(maxHold, limit.expire)
	var left atomic.Int64
	left.Store(int64(len(holds)))
	for _, h := range holds {
		h.limit.Store(limit)
		context.AfterFunc(h.ctx, func() {
			if left.Add(-1) == 0 {
				timer.Stop()
			}
		})
	}
}

// foreverHold keeps the sum of a longest hold and the clock from overflowing.
const foreverHold = 100 * 365 * 24 * time.Hour

func checkMaxHold(maxHold time.Duration) error {
	if maxHold < 0 {
		return fmt.Errorf("palisade: MaxHold must not be negative, but is %v; hint: use 0 for no limit", maxHold)
	}
	return nil
}
