package palisade

import (
	"context"
	"time"
)

// retryInTime is for a caller whose deadline may come before the usual retry. A firewall may have forgotten the open
// connections, and then drops their packets. After a third of the time that the caller can spare beyond wait, all
// attempts that are silent on such a connection are retried, because the caller may be waiting behind any of them.
func (ps *proxies) retryInTime(ctx context.Context, now time.Time, wait time.Duration) (stop func() bool) {
	deadline, has := ctx.Deadline()
	if !has || deadline.Sub(now)-wait >= 3*answerTime {
		return func() bool { return false }
	}
	patience := max((deadline.Sub(now)-wait)/3, silenceMin)
	return time.AfterFunc(wait+patience, func() {
		for key := range ps.reusers.Range {
			if a := key.(*attempt); a.flight != nil && ps.now()-a.sent-a.request.wait >= patience/2 {
				a.flight.hurry(a)
			}
		}
	}).Stop
}
