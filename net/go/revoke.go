package palisade

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"palisade.invalid/palisade/internal/fixture"
)

// liveSessions has the open sessions of all clients as its keys, because the code under test may have its own client.
var liveSessions sync.Map

func init() {
	fixture.Revoke = func(ctx context.Context, client any, key string) error { return client.(*Client).revoke(ctx, key) }
	fixture.Count = countFixture
	fixture.Stop = func(client any, isClusterDown bool) error {
		if isClusterDown {
			client.(*Client).stopRenewing(errStopped)
		}
		return client.(*Client).closeOnce(true)
	}
}

// revoke takes a key from its present holders, and spares the waiters who get the key next.
func (c *Client) revoke(ctx context.Context, key string) error {
	state, err := c.Describe(ctx, key)
	if err != nil {
		return err
	} else if state.Holding == 0 {
		return errors.New("the key is not held; hint: wait until the code under test has acquired the key")
	}
	revoked := map[string]bool{}
	// A description lists only the first holders.
	for last := state.Epoch; ; {
		holders := slices.DeleteFunc(state.Holders, func(h Holder) bool { return h.Epoch > last })
		if len(holders) == 0 {
			return c.tellLosses(ctx, revoked)
		}
		for _, h := range holders {
			if err := c.forceRelease(ctx, key, h.Epoch); err != nil {
				return err
			}
			revoked[h.SessionID] = true
		}
		if state, err = c.Describe(ctx, key); err != nil {
			return err
		}
	}
}

func (c *Client) forceRelease(ctx context.Context, key string, epoch uint64) error {
	r := keyed("/v1/locks/force-release", key)
	r.fields.Epoch, r.fields.Reason = epoch, "revoked by a test"
	_, err := askFor[struct{}](ctx, c.proxies, nil, r)
	if refused(err, "not_held") != nil {
		return nil
	}
	return err
}

// tellLosses renews those of the sessions that belong to this process, because only a renewal reports a lost key.
func (c *Client) tellLosses(ctx context.Context, ids map[string]bool) (failure error) {
	for key := range liveSessions.Range {
		s := key.(*session)
		// Parallel tests have clusters of their own, which use the same session IDs.
		ps := s.client.proxies
		if !ids[s.id] || isOtherCluster(ps.clusterID(), c.proxies.clusterID()) || ps.isOfOtherFixture(c.proxies) {
			continue
		}
		if answer, err := ps.ask(ctx, s.ctx, nil, s.newRenewal()); err == nil {
			s.loseAll(answer.result.(renewal))
		} else if s.ctx.Err() == nil {
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

// isOtherCluster is false if the IDs have different forms, which cannot be compared.
func isOtherCluster(a, b string) bool { return len(a) == len(b) && a != b }
