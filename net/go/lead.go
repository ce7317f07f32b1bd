package palisade

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// A Candidate tells [Client.Lead] which election to join, and what to do as the leader.
type Candidate struct {
	// Key names the election. Value is what other clients read while this candidate leads, such as an address.
	Key, Value string
	// OnElected does the leader's work, and is required. Its context ends when the leadership is lost or the context of
	// [Client.Lead] ends. When OnElected returns, the candidate resigns.
	OnElected func(context.Context, *Leadership) error
	// OnLost is optional. It is called when a leadership has been lost, after OnElected has returned. The argument
	// matches [ErrLost], and also wraps any error that OnElected returned.
	OnLost func(error)
	// OnLeader is optional. It is called with the current leader, and again after each change. The argument is nil
	// while the election has no leader. OnLeader runs in a separate goroutine, one call at a time.
	OnLeader func(*Leader)
	// MaxHold is the maximum duration of each leadership. After that time, the context of OnElected ends with
	// [ErrLost], and the client then releases the key. Zero means no limit.
	MaxHold time.Duration
}

// Lead takes part in an election repeatedly. It waits to become the leader, calls [Candidate.OnElected], resigns when
// OnElected returns, and then campaigns again. Lead keeps retrying during an outage, even if the cluster has never
// responded to this client.
//
// Lead returns in these cases:
//   - ctx ends.
//   - The client is closed.
//   - The cluster rejects the campaign.
//   - OnElected returns an error, and the leadership was not lost.
//
// No callback is running when Lead returns. After ctx has ended, Lead waits for OnElected to return, and then waits at
// most 2 s for the cluster to confirm the resignation.
func (c *Client) Lead(ctx context.Context, candidate Candidate) error {
	if candidate.OnElected == nil {
		return errors.New("palisade: OnElected is nil; hint: set it to the function that does the leader's work")
	}
	if err := checkMaxHold(candidate.MaxHold); err != nil {
		return err
	}
	var observer sync.WaitGroup
	defer observer.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if candidate.OnLeader != nil {
		observer.Add(1)
		go func() {
			defer observer.Done()
			stop(c.outlast(ctx, candidate.Key, func() error { return c.report(ctx, candidate) }))
		}()
	}
	for ctx.Err() == nil {
		var leadership *Leadership
		err := c.outlast(ctx, candidate.Key, func() (err error) {
			leadership, err = c.Campaign(ctx, candidate.Key, candidate.Value)
			return err
		})
		if err == nil {
			err = c.serve(ctx, candidate, leadership)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// outlast calls attempt again for as long as the cluster is unavailable.
func (c *Client) outlast(ctx context.Context, key string, attempt func() error) error {
	for round := 0; ; round++ {
		err := attempt()
		switch {
		case err != nil && ctx.Err() != nil:
			return context.Cause(ctx)
		case !errors.Is(err, ErrUnavailable):
			return err
		case round == 0:
			c.proxies.log(slog.LevelWarn, "cannot campaign, retrying", "key", key, "error", err)
		}
		pause(ctx, round)
	}
}

// report passes the leaders to OnLeader, and returns why it has stopped.
func (c *Client) report(ctx context.Context, candidate Candidate) error {
	for leader, err := range c.Observe(ctx, candidate.Key) {
		if err != nil {
			return err
		}
		candidate.OnLeader(leader)
	}
	return nil
}

// serve does the work of one leadership. It returns an error if Lead has to end.
func (c *Client) serve(ctx context.Context, candidate Candidate, leadership *Leadership) error {
	c.limitHolds(candidate.MaxHold, nil, leadership.Hold)
	err := func() error {
		leading, cancel := leadership.under(ctx)
		defer cancel()
		defer c.resign(ctx, leadership)
		return candidate.OnElected(leading, leadership)
	}()
	ended := leadership.Err()
	switch {
	case errors.Is(ended, ErrLost):
		if !errors.Is(err, ended) {
			err = errors.Join(ended, err)
		}
		if candidate.OnLost != nil {
			candidate.OnLost(err)
		}
		return nil
	case errors.Is(ended, ErrClosed):
		return ended
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return context.Cause(ctx)
	}
	return err
}

// resign waits for the release, but not for much longer than ctx lasts.
func (c *Client) resign(ctx context.Context, leadership *Leadership) {
	if _ = leadership.Resign(ctx); ctx.Err() != nil {
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		defer cancel()
		_ = leadership.Resign(ctx)
	}
}
