package palisade

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// grantsKey asks a context for the grants of its caller: the one that the context belongs to, and those under whose
// contexts that grant was acquired.
type grantsKey struct{}

func grantsOf(ctx context.Context) []*Grant {
	grants, _ := ctx.Value(grantsKey{}).([]*Grant)
	return grants
}

// validGrants returns a copy without the grants that have ended, so that a chain of locks does not grow.
func validGrants(ctx context.Context) []*Grant {
	return slices.DeleteFunc(slices.Clone(grantsOf(ctx)), func(g *Grant) bool {
		g.check()
		return g.ended() != nil
	})
}

// Holds reports whether ctx belongs to a caller that holds key through this client. That is the case if ctx is derived
// from the context of a valid grant of key, either directly or through locks that were acquired under that context.
//
// Holds sends no request. To ask the cluster whether any caller holds the key, use [Reader.IsLocked].
func (c *Client) Holds(ctx context.Context, key string) bool {
	return slices.ContainsFunc(validGrants(ctx), func(g *Grant) bool { return g.Key == key && g.session.client == c })
}

// reenter returns a further level of a lock that the caller holds. It returns neither a lock nor an error if the caller
// has to ask the cluster.
func (c *Client) reenter(ctx context.Context, key string, options LockOptions) (*Lock, error) {
	var lost error
	for _, g := range grantsOf(ctx) {
		if g.Key != key || g.session.client != c || g.options == nil {
			continue
		}
		g.check()
		switch err, held := g.ended(), g.options; {
		case errors.Is(err, ErrReleased):
		case err != nil:
			lost = err
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case held.Shared && !options.Shared:
			return nil, fmt.Errorf("palisade: cannot re-enter the shared lock %q exclusively; "+
				"hint: take the outer lock exclusively", unhinted(key))
		case held.Resource != options.Resource || held.Of != options.Of:
			return nil, fmt.Errorf("palisade: cannot re-enter %q: the outer lock has different options; "+
				"hint: use the same Resource, Advisory and Of as for the outer lock", unhinted(key))
		case options.Quarantine && !held.Quarantine:
			return nil, fmt.Errorf("palisade: cannot re-enter %q with quarantine; "+
				"hint: set Quarantine for the outer lock too", unhinted(key))
		default:
			inner := *g
			if inner.Hold, err = g.enter(validGrants(ctx)); err == nil {
				return &Lock{&inner, g.place}, nil
			} else if !errors.Is(err, ErrReleased) {
				lost = err
			}
		}
	}
	return nil, lost
}
