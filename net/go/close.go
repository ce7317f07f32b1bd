package palisade

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Close stops the client's candidates, and then releases all of the client's locks and ephemeral keys. Calls in
// progress and the contexts of all locks end with [ErrClosed], so stop your other work before you call Close.
//
// Close waits at most 10 s for [Candidate.OnElected] to return. If that work is still running then, Close stops
// renewing, but releases no key, because the work may hold any. If OnElected itself calls Close, the call returns
// nil immediately, and [Client.Lead] returns when the client is closed.
//
// If Close returns an error, some keys may not have been released. The cluster then frees the keys when the session
// expires. Calling Close again returns the same result.
func (c *Client) Close() error {
	c.beginStop(ErrClosed)
	caller := goroutineID()
	for _, t := range c.runningTerms() {
		if t.goroutine == caller {
			t.hasClosed = true
			go func() { _ = c.closing() }()
			return nil
		}
	}
	return c.closing()
}

func (c *Client) close() (err error) {
	c.awaitTerms()
	c.awaitResults()
	c.mu.Lock()
	sessions, isLeading := c.validSessionsLocked(), len(c.terms) > 0
	for t := range c.terms {
		sessions = nil // The work may hold keys in any shard, even if its leadership has ended.
		err = fmt.Errorf("palisade: the leader's work for %q is still running after %v, so the client's keys are "+
			"left to expire; hint: return from OnElected when its context ends", t.key, c.stopTime)
	}
	c.routines.cancel(ErrClosed)
	c.dropAbandonedLocked()
	c.mu.Unlock()

	// A shard that is down must not keep the others from hearing of it.
	failures := make(chan error)
	for _, s := range sessions {
		go func() { failures <- s.close() }()
	}
	for range sessions {
		err = cmp.Or(err, <-failures)
	}
	c.routines.stop()
	if c.tied && isLeading {
		time.AfterFunc(c.ttl, c.proxies.close) // The end of the tie would release the leadership.
	} else {
		c.proxies.close()
	}
	return err
}

func (c *Client) awaitTerms() {
	enough := time.After(c.stopTime)
	for _, t := range c.runningTerms() {
		select {
		case <-t.returned:
		case <-enough:
			return
		}
	}
}

// awaitResults gives the results of jobs time to be recorded, because a job without one may run again.
func (c *Client) awaitResults() {
	c.mu.Lock()
	results := slices.Collect(maps.Keys(c.results))
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), c.proxies.patience())
	defer cancel()
	for _, t := range results {
		_ = c.proxies.await(ctx, t)
	}
}
