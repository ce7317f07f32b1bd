package palisade

import (
	"cmp"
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
	// OnElected does the leader's work, and is required. Its context ends when the leadership is lost, the context of
	// [Client.Lead] ends, or [Client.Close] gives its signal. When OnElected returns, the candidate resigns.
	OnElected func(context.Context, *Leadership) error
	// OnLost is optional. It is called when a leadership has been lost, after OnElected has returned. The argument
	// matches [ErrLost], and also wraps any error that OnElected returned.
	OnLost func(error)
	// OnLeader is optional. It is called with the current leader, and again after each change. The argument is nil
	// while the election has no leader. OnLeader runs in a separate goroutine, one call at a time. A slow OnLeader
	// skips to the newest leader.
	OnLeader func(*Leader)
	// MaxHold is the maximum duration of each leadership, as in [LockOptions.MaxHold].
	MaxHold time.Duration
	// FenceAt is the resource that checks the leader's fence, as in [LockOptions.FenceAt]. After a failed takeover, the
	// candidate resigns. It campaigns again if [TakeoverError.MayRetry] is set.
	FenceAt FenceTarget
}

// Lead takes part in an election repeatedly. It waits to become the leader, calls [Candidate.OnElected], resigns when
// OnElected returns, and campaigns again after a short pause. Lead keeps retrying during an outage, even if the cluster
// has never responded to this client.
//
// Lead returns in these cases:
//   - ctx ends.
//   - The client is closed.
//   - The cluster rejects the campaign.
//   - A takeover fails, and a later grant would fail too.
//   - OnElected returns an error that is not an outage, and the leadership was not lost. An outage is
//     [ErrUnavailable], or the [ErrLost] of another key whose lease has just run out.
//
// No callback is running when Lead returns. After ctx has ended, Lead waits for OnElected to return, and then waits at
// most 2 s for the cluster to confirm the resignation. To limit how long work that hangs keeps the leadership, call
// [Client.Close].
func (c *Client) Lead(ctx context.Context, candidate Candidate) error {
	if candidate.OnElected == nil {
		return errors.New("palisade: OnElected is nil; hint: set it to the function that does the leader's work")
	}
	if err := cmp.Or(checkMaxHold(candidate.MaxHold), checkFenceAt(candidate.FenceAt)); err != nil {
		return err
	}
	var observer sync.WaitGroup
	defer observer.Wait()
	ctx, stop, cancel := within(ctx, c.blocks.signal)
	defer cancel()
	c.proxies.candidates.Add(1)
	defer c.proxies.candidates.Add(-1)
	if candidate.OnLeader != nil {
		observer.Go(func() {
			stop(c.outlast(ctx, "cannot campaign", candidate.Key, func() error { return c.report(ctx, candidate) }))
		})
	}
	options := CampaignOptions{MaxHold: candidate.MaxHold, FenceAt: candidate.FenceAt}
	for outages := 0; ctx.Err() == nil; pause(ctx, outages) {
		var leadership *Leadership
		began := time.Now()
		err := c.outlast(ctx, "cannot campaign", candidate.Key, func() (err error) {
			leadership, err = c.CampaignWith(ctx, candidate.Key, candidate.Value, options)
			if failed := new(TakeoverError); errors.Is(err, ErrLost) || (errors.As(err, &failed) && failed.MayRetry) {
				return setback{err}
			}
			return err
		})
		if err != nil {
			return err
		}
		switch err := c.serve(ctx, candidate, leadership); {
		case err == nil:
			outages = 0
		case isOutageSince(began, err):
			outages++
			c.proxies.log(slog.LevelWarn, "resigned because the leader's work could not reach the cluster",
				"key", candidate.Key, "error", err)
		default:
			return err
		}
	}
	return context.Cause(ctx)
}

// isOutageSince includes the lease of another shard, which can run out before the leadership's. A key that was lost
// earlier does not count, because it would fail every term.
func isOutageSince(began time.Time, err error) bool {
	var lost *lapse
	return errors.Is(err, ErrUnavailable) || (errors.As(err, &lost) && lost.at.After(began))
}

// A setback is a failed takeover after which a candidate campaigns again.
type setback struct{ error }

// outlast calls attempt again after a setback, and for as long as the cluster is unavailable.
func (c *Client) outlast(ctx context.Context, trouble, key string, attempt func() error) error {
	for round := 0; ; round++ {
		err := attempt()
		switch {
		case err != nil && ctx.Err() != nil:
			return context.Cause(ctx)
		case !errors.Is(err, ErrUnavailable) && !errors.As(err, new(setback)):
			return err
		case round == 0:
			c.proxies.log(slog.LevelWarn, trouble+", retrying", "key", key, "error", err)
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

// serve does the work of one term, and resigns. It returns nil after a loss, whatever the work has returned.
func (c *Client) serve(ctx context.Context, candidate Candidate, leadership *Leadership) error {
	var ended error   // Sometimes only the resignation shows that an operator has taken the key away.
	var failure error // Of the work itself.
	err := func() error {
		defer func() { ended = resign(ctx, leadership) }()
		defer context.AfterFunc(ctx, func() { c.warnIfStillLeading(leadership) })()
		return leadership.runAndLeave(ctx, func(ctx context.Context) error {
			failure = candidate.OnElected(ctx, leadership)
			return failure
		})
	}()
	switch {
	case errors.Is(ended, ErrLost) && !errors.Is(ended, ErrClosed):
		if !errors.Is(err, ended) {
			err = errors.Join(ended, err)
		}
		if candidate.OnLost != nil {
			candidate.OnLost(err)
		}
		return nil
	case c.blocks.signal.Err() != nil:
		if failure == nil || errors.Is(failure, context.Canceled) || errors.Is(failure, ErrClosed) {
			return ErrClosed
		}
		return errors.Join(ErrClosed, failure)
	case ctx.Err() != nil && errors.Is(err, ctx.Err()):
		return nil
	}
	return err
}

// warnIfStillLeading is for a canceled candidate. Only Close stops the renewals, because other locks share the session.
func (c *Client) warnIfStillLeading(leadership *Leadership) {
	if sleep(leadership.ctx, 2*c.stopTime) {
		c.proxies.log(slog.LevelWarn, "a canceled candidate is still leading; "+
			"hint: return from OnElected when its context ends, or close the client", "key", leadership.Key)
	}
}

// resign waits for the release, but not for much longer than ctx lasts.
func resign(ctx context.Context, leadership *Leadership) error {
	if err := leadership.releaseWithin(ctx, leadership.session.client.releaseTime); ctx.Err() == nil {
		return err
	}
	return leadership.releaseWithin(context.Background(), grace)
}
