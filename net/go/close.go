package palisade

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// windUpTime is what is left of a close when acquisitions fail at the latest, so that a job can still stop and record
// that.
const windUpTime = 1500 * time.Millisecond

// errLeftToExpire ends the sessions of a client whose blocks have outlasted Close.
var errLeftToExpire = fmt.Errorf("%w (%w)", ErrLost, ErrClosed)

// Close stops the client's work, and then releases all of the client's locks and ephemeral keys.
//
// Candidates, waits for keys and new acquisitions end with [ErrClosed] immediately. So do the contexts of the callbacks
// of [Client.WithLock], [Locked], [Client.Once] and [Client.Lead]. Close waits at most 10 s for these callbacks to
// return. Meanwhile, all locks stay valid, and a callback can still write under [context.WithoutCancel]. Close does not
// wait for other work, such as the work under a lock from [Client.Lock], so stop that work first. The exception is a
// lock with quarantine, which counts as a running callback until [Lock.Unlock].
//
// A callback that has used its context may have stopped early. Its call therefore fails with [ErrClosed] even if the
// callback returns nil, and a job's run counts as stopped. Passing the context to this client is not such a use, unless
// that call fails.
//
// While a job is running, waits for locks go on and new locks are granted, under a context that has not ended. These
// waits and their callbacks are stopped when the last job has ended, or after 8.5 s. If Close makes a call fail that
// began during a job's run, that run counts as stopped, because the call may have been the job's.
//
// If a callback is still running after 10 s, Close stops renewing and returns an error. All keys then count as lost,
// but none is released until the last callback returns or the session expires. A callback that calls Close always runs
// into this limit, so close the client after the callback has returned.
//
// If Close returns an error, some keys may not have been released. Concurrent and later calls return the same result.
func (c *Client) Close() error {
	return c.closing()
}

func (c *Client) close() error {
	c.stopWork()
	defer c.endJobs(ErrClosed)
	defer time.AfterFunc(c.stopTime-windUpTime, c.windUp).Stop()
	ctx, cancel := context.WithTimeout(context.Background(), c.stopTime)
	defer cancel()
	c.blocks.await(ctx)

	ended := make(chan []*session, 1)
	keys := c.blocks.seal(func() { _ = c.disconnect(<-ended) })
	if len(keys) == 0 {
		c.retryLapsed(ctx)
		return c.disconnect(c.stopRenewing(ErrClosed))
	}
	// A running block may rely on any key in any shard, so the sessions and their tie stay open.
	ended <- c.stopRenewing(errLeftToExpire)
	const hint = hintMark + "return from the callback when its context ends, and call Close outside the callback"
	keys = keys[:min(len(keys), keysShown)]
	// Not in the background, because the program may exit next.
	c.proxies.output().Warn("palisade: closed while work is still running, so no key was released"+hint, "keys", keys)
	return fmt.Errorf("palisade: the work for %s is still running after %v, so no key was released"+hint,
		unhinted(fmt.Sprintf("%q", keys)), c.stopTime)
}

// stopRenewing ends all calls and holds without telling the cluster, and returns the sessions that were valid.
func (c *Client) stopRenewing(cause error) []*session {
	c.mu.Lock()
	defer c.mu.Unlock()
	sessions := c.validSessionsLocked()
	for _, s := range sessions {
		s.cancel(cause)
	}
	c.routines.cancel(ErrClosed)
	c.dropAbandonedLocked()
	return sessions
}

// disconnect closes the sessions, which frees their keys, and then ends all goroutines and connections.
func (c *Client) disconnect(sessions []*session) (err error) {
	// A shard that is down must not keep the others from hearing of it.
	failures := make(chan error)
	for _, s := range sessions {
		go func() { failures <- s.close() }()
	}
	for range sessions {
		err = cmp.Or(err, <-failures)
	}
	c.routines.stop()
	c.proxies.close()
	return err
}
