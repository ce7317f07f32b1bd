package palisade

import (
	"context"
	"fmt"
	"sync"
)

// A Registration is an ephemeral key of this client. It stands until Delete, or until the session is lost.
type Registration struct {
	*Hold
	Key string
}

// Register puts an ephemeral key with a value of up to 16 KiB. The error matches [ErrTaken] if the key stands already.
// If it is left over from a session that this client has lost, Register waits until it has vanished.
func (c *Client) Register(ctx context.Context, key, value string) (r *Registration, err error) {
	err = c.inSession(ctx, key, false, func(s *session) (err error) {
		r, err = s.register(ctx, key, value)
		return err
	})
	return r, err
}

func (s *session) register(ctx context.Context, key, value string) (*Registration, error) {
	r, err := s.reserve(ctx, key)
	if err != nil {
		return nil, err
	}
	for round := 0; ; round++ {
		err := r.Set(ctx, value)
		if err == nil {
			r.isGiven.Store(true)
			return r, nil
		}
		other := refused(err, "owned_by_other")
		if other == nil || !s.client.hasOpened(other.SessionID) || !pause(ctx, round) {
			r.stop(ErrReleased) // The put may have taken effect.
			return nil, err
		}
	}
}

// reserve keeps the goroutines of a client apart, whose puts the cluster would take as those of one owner.
func (s *session) reserve(ctx context.Context, key string) (*Registration, error) {
	for {
		s.mu.Lock()
		r, stands := s.keys[key]
		if !stands {
			r = &Registration{Hold: &Hold{}, Key: key}
			r.init(s, key, sync.OnceValue(func() *task { return s.client.start(r.remove) }))
			s.keys[key] = r
		}
		s.mu.Unlock()
		if !stands {
			return r, nil
		}
		if r.Err() == nil {
			return nil, fmt.Errorf("%w: this client has already registered %q; hint: call Set on that registration",
				ErrTaken, key)
		}
		if err := s.client.proxies.await(ctx, r.giveUp()); err != nil && ctx.Err() != nil {
			return nil, err
		}
		if s.ctx.Err() != nil {
			return nil, context.Cause(s.ctx)
		}
	}
}

// Set replaces the value.
func (r *Registration) Set(ctx context.Context, value string) error {
	return r.writeWhileValid(ctx, "/v1/keys/put", fields{}.with("key", r.Key).withValue(value))
}

// Delete removes the key. It behaves as [Lock.Unlock] does.
func (r *Registration) Delete(ctx context.Context) error {
	return r.release(ctx)
}

func (r *Registration) remove() error {
	s := r.session
	defer func() {
		// A delete that is still on its way must not hit the next registration.
		r.writing <- struct{}{}
		<-r.writing
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.keys, r.Key)
	}()
	for round := 0; ; round++ {
		err := r.write(s.ctx, request{path: "/v1/keys/delete", fields: fields{}.with("key", r.Key)})
		if !isDoubtful(err) || !pause(s.ctx, round) {
			return err
		}
	}
}
