package palisade

import (
	"context"
	"errors"
	"fmt"
)

// A Registration is an ephemeral key of this client. It stands until Delete, or until the session is lost.
type Registration struct {
	*Hold
	Key string
}

// Register puts an ephemeral key with a value of up to 16 KiB. The error matches [ErrTaken] if the key stands already.
// If it is left over from a session that this client has lost, Register waits until it has vanished.
func (c *Client) Register(ctx context.Context, key, value string) (*Registration, error) {
	p, err := c.part(ctx, key)
	if err != nil {
		return nil, err
	}
	r, err := p.reserve(ctx, key)
	if err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		err := r.Set(ctx, value)
		if err == nil {
			return r, nil
		}
		if other := refused(err, "owned_by_other"); other == nil || !c.hasOpened(other.SessionID) || !pause(ctx, round) {
			r.stop(ErrReleased) // The put may have taken effect.
			return nil, err
		}
	}
}

// reserve keeps the goroutines of a client apart, whose puts the cluster would take as those of one owner.
func (p *part) reserve(ctx context.Context, key string) (*Registration, error) {
	for {
		p.mu.Lock()
		r, stands := p.keys[key]
		if !stands {
			r = &Registration{Key: key}
			r.Hold = newHold(p, r.remove)
			p.keys[key] = r
		}
		p.mu.Unlock()
		if !stands {
			return r, nil
		}
		if r.Err() == nil {
			return nil, fmt.Errorf("%w: this client has registered %q already: use Set to change it", ErrTaken, key)
		}
		_ = p.await(ctx, r.giveUp())
		if ctx.Err() != nil {
			return nil, p.client.proxies.unanswered(ctx)
		}
		if p.ctx.Err() != nil {
			return nil, context.Cause(p.ctx)
		}
	}
}

// Set replaces the value.
func (r *Registration) Set(ctx context.Context, value string) error {
	return r.writeWhileValid(ctx, "/v1/keys/put", fields{"key": r.Key}.withValue(value))
}

// Delete removes the key. It behaves as [Lock.Unlock] does.
func (r *Registration) Delete(ctx context.Context) error {
	return r.release(ctx)
}

func (r *Registration) remove() error {
	p := r.part
	defer func() {
		// A delete that is still on its way must not hit the next registration.
		r.turn <- struct{}{}
		<-r.turn
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.keys, r.Key)
	}()
	for round := 0; ; round++ {
		err := r.write(p.ctx, "/v1/keys/delete", fields{"key": r.Key})
		mayPass := errors.Is(err, ErrUnauthenticated) || errors.Is(err, ErrUnavailable)
		if !mayPass || !pause(p.ctx, round) {
			return err
		}
	}
}
