package palisade

import (
	"context"
	"fmt"
	"sync"
)

// A Registration is an ephemeral key that this client has created. The key exists until you call [Registration.Delete],
// or until the client's session ends.
type Registration struct {
	// Hold provides a context that ends when the registration is lost or deleted.
	*Hold
	// Key is the name of the ephemeral key.
	Key string
}

// Register creates an ephemeral key, which the cluster deletes when the client's session ends. The value can be at most
// 16 KiB.
//
// If the key is already registered, the error matches [ErrTaken]. The exception is a key that is left over from a
// session that this client has lost: Register then waits until the cluster has deleted the old key.
func (c *Client) Register(ctx context.Context, key, value string) (r *Registration, err error) {
	err = c.inSession(ctx, c.routines.ctx, key, false, func(s *session) (err error) {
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
		if !s.client.isOwnLeftover(err) || !pause(ctx, round) {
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
			r.init(&levels{isRegistration: true}, s, key, sync.OnceValue(r.startRemoval))
			s.keys[key] = r
		}
		s.mu.Unlock()
		if !stands {
			return r, nil
		}
		if r.Err() == nil {
			return nil, fmt.Errorf("%w: this client has already registered %q; hint: call Set on that registration",
				ErrTaken, unhinted(key))
		}
		if err := s.client.proxies.await(ctx, r.giveUp()); err != nil && ctx.Err() != nil {
			return nil, err
		}
		if s.ctx.Err() != nil {
			return nil, context.Cause(s.ctx)
		}
	}
}

// Set replaces the value of the ephemeral key. The value can be at most 16 KiB. The error matches [ErrLost] if the
// registration has been lost.
func (r *Registration) Set(ctx context.Context, value string) error {
	return r.writeWhileValid(ctx, "/v1/keys/put", &fields{Key: new(text(r.Key)), value: valueOf(value)})
}

// Delete ends the registration's context, removes the key, and waits for the cluster's confirmation as
// [Lock.Unlock] does.
//
// The error matches [ErrLost] if the registration was lost before the removal. It is safe to call Delete more than
// once.
func (r *Registration) Delete(ctx context.Context) error {
	return r.release(ctx)
}

// startRemoval deletes the key even after a lapse. If the lapse is known, a Close that follows finds the deletion.
func (r *Registration) startRemoval() *task {
	s, deletion := r.session, keyed("/v1/keys/delete", r.Key)
	afterLapse := sync.OnceFunc(func() {
		late := deletion
		late.ticket = s.tickets.Add(1)
		s.abandoned.releaseAfterLapse(s.newCall(late))
	})
	if s.hasLapsed() {
		afterLapse()
	}
	return s.client.start(func() error {
		err := r.remove(deletion)
		if err != nil && s.hasLapsed() {
			afterLapse()
		}
		return err
	})
}

func (r *Registration) remove(deletion request) error {
	s := r.session
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.keys, r.Key)
	}()
	for round := 0; ; round++ {
		err := r.write(s.ctx, deletion)
		if !isDoubtful(err) || !pause(s.ctx, round) {
			return err
		}
	}
}

// awaitRemovals waits for the registrations of these keys that are being deleted in the background.
func (s *session) awaitRemovals(ctx context.Context, keys map[string]string) error {
	for key := range keys {
		s.mu.Lock()
		r := s.keys[key]
		s.mu.Unlock()
		if r == nil || r.Err() == nil {
			continue
		}
		if err := s.client.proxies.await(ctx, r.giveUp()); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return nil
}
