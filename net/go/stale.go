package palisade

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// reusers are the attempts that await an answer on a connection which was open before. A firewall may have forgotten
// such a connection, and then drops its packets silently.
type reusers struct {
	mu  sync.Mutex
	all map[*attempt]bool
}

func (rs *reusers) add(a *attempt) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.all[a] = true
}

func (rs *reusers) remove(a *attempt) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	delete(rs.all, a)
}

// retryInTime is for a caller whose deadline may come before the usual retry. After a third of the time that the caller
// can spare beyond wait, it retries all silent reusers, because the caller may be waiting behind any of them.
func (ps *proxies) retryInTime(ctx context.Context, wait time.Duration) (stop func() bool) {
	deadline, has := ctx.Deadline()
	patience := answerTime
	if has {
		patience = max((time.Until(deadline)-wait)/3, silenceMin)
	}
	if patience >= answerTime {
		return func() bool { return false }
	}
	return time.AfterFunc(wait+patience, func() {
		ps.reusers.mu.Lock()
		attempts := slices.Collect(maps.Keys(ps.reusers.all))
		ps.reusers.mu.Unlock()
		for _, a := range attempts {
			if a.flight != nil && ps.now()-a.sent-a.request.wait >= patience/2 {
				a.flight.hurry(a)
			}
		}
	}).Stop
}
