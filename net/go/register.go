package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const valueBytesMax = 16 << 10

var errDisplaced = errors.New("another session replaced or deleted the registered key, which returns when it is free")

// A Registration is an ephemeral key that this client keeps in place until you call [Registration.Delete] or close the
// client. If the key vanishes, for example in an outage, the client puts it again with the latest value.
//
// A registration is lost only if an operator evicts the session or reports it dead, or if a permission is refused.
type Registration struct {
	// Hold provides a context that ends when the registration is lost or deleted.
	*Hold
	// Key is the name of the ephemeral key.
	Key string

	client  *Client
	number  uint64        // Lets a new session take the key over from an earlier one.
	changed chan struct{} // Full if Set has stored a value.
	vacated chan struct{} // Full if the watch has shown that the key is absent.
	removal task

	mu     sync.Mutex
	value  string
	update *task // The next put, if a caller of Set waits for it.

	// One goroutine makes all puts and then the removal, so none overtakes another. Only that goroutine uses these.
	acknowledged *claim     // The ticket of the latest put that has succeeded.
	sessions     []*session // Those that may own the key.
}

// Register creates an ephemeral key, and keeps it in place through outages. The value can be at most 16 KiB.
//
// Register replaces the ephemeral key of any other session, so a restarted instance is listed immediately. To claim a
// unique name, use [Client.Campaign] instead. If this client has already registered the key, the error matches
// [ErrTaken]. If the cluster does not respond, the error matches [ErrUnavailable].
func (c *Client) Register(ctx context.Context, key, value string) (*Registration, error) {
	r := &Registration{
		Hold: &Hold{ttl: c.ttl}, Key: key, client: c, number: 1 + rand.Uint64N(math.MaxInt64), value: value,
		changed: make(chan struct{}, 1), vacated: make(chan struct{}, 1), removal: task{done: make(chan struct{})},
	}
	if err := c.checkFixtures(); err != nil {
		return nil, err
	}
	if err := c.reserve(ctx, r); err != nil {
		return nil, err
	}
	err := r.put(ctx)
	if err != nil {
		r.end(ErrReleased) // The put may have taken effect, so the removal is still needed.
	}
	c.routines.spawn(func() {
		r.keep()
		r.remove()
	})
	if err != nil {
		return nil, err
	}
	c.routines.spawn(r.watchForVacancy)
	return r, nil
}

// reserve keeps a client's registrations of one key apart, because each could delete the key of the other.
func (c *Client) reserve(ctx context.Context, r *Registration) error {
	if err := c.awaitRemoval(ctx, r.Key); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.registrations[r.Key] != nil {
		return fmt.Errorf("%w: this client has already registered %q; hint: call Set on that registration",
			ErrTaken, unhinted(r.Key))
	}
	r.ctx, r.end = context.WithCancelCause(c.routines.ctx)
	c.registrations[r.Key] = r
	return nil
}

// put sends the latest value. Only the first put replaces another instance's key, or fails in an outage.
func (r *Registration) put(ctx context.Context) error {
	isFirst := r.acknowledged == nil
	return r.client.inSession(ctx, r.ctx, r.Key, !isFirst, func(s *session) error {
		if !isFirst && r.endIfEvicted() != nil {
			return r.Err()
		}
		if !slices.Contains(r.sessions, s) {
			r.sessions = append(r.sessions, s)
		}
		put := keyed("/v1/keys/put", r.Key)
		r.mu.Lock()
		put.fields.value, put.fields.Registration, put.fields.Replace = valueOf(r.value), r.number, isFirst
		r.mu.Unlock()
		// As a claim, the ticket is released when a renewal reports it lost, which can happen before the put's answer.
		var sent *claim
		put.onTicket = func(ticket uint64) {
			sent.forget()
			sent = &claim{loss: errDisplaced}
			s.record(sent, ticket, r.Key)
		}
		if err := s.write(ctx, put); err != nil {
			sent.forget()
			return err
		}
		sent.isGiven.Store(true)
		r.acknowledged.forget()
		r.acknowledged, r.sessions = sent, []*session{s}
		return nil
	})
}

// keep puts the key whenever the key has gone or the value has changed, until the registration ends.
func (r *Registration) keep() {
	for ps := r.client.proxies; r.Err() == nil; {
		before := r.acknowledged
		select {
		case <-before.ctx.Done():
		case <-r.vacated:
			before.lose(errDisplaced)
		case <-r.changed:
		case <-r.ctx.Done():
		}
		for hasWarned := false; ; {
			err := r.putAgain()
			if r.Err() != nil {
				return
			} else if err == nil {
				break
			}
			// While the session lives, the lost ticket has its own warning, or a caller of Set has got the error.
			if !hasWarned && before.session.ctx.Err() != nil {
				hasWarned = true
				ps.log(slog.LevelWarn, "cannot put a registered key, retrying", "key", r.Key, "error", err)
			}
			select {
			case <-time.After(r.ttl / 3):
			case <-r.vacated:
			case <-r.changed:
			case <-r.ctx.Done():
			}
		}
		if before.ended() != ErrReleased {
			ps.log(slog.LevelInfo, "a registered key is back", "key", r.Key)
		}
	}
}

// putAgain gives its outcome to the waiting callers of Set.
func (r *Registration) putAgain() error {
	if err := r.endIfEvicted(); err != nil {
		return err
	}
	select {
	case <-r.vacated: // This put comes after that news.
	default:
	}
	r.mu.Lock()
	update := r.update
	r.update = nil
	r.mu.Unlock()
	err := r.put(r.ctx)
	if errors.Is(err, ErrNotAllowed) {
		err = fmt.Errorf("%w: %w", ErrLost, err)
		r.lose(err)
	}
	if update != nil {
		update.err = err
		close(update.done)
	}
	return err
}

// endIfEvicted returns why the registration has ended, for this or any other reason.
func (r *Registration) endIfEvicted() error {
	for _, s := range r.sessions {
		if cause := s.eviction(); cause != nil && r.Err() == nil {
			r.lose(cause)
		}
	}
	return r.Err()
}

func (r *Registration) lose(cause error) {
	r.client.proxies.log(slog.LevelWarn, "lost a registration", "key", r.Key, "error", cause)
	r.end(cause)
}

// Set replaces the value of the ephemeral key. The value can be at most 16 KiB.
//
// The error matches [ErrLost] if the registration has been lost, [ErrTaken] while another instance has the key, and
// [ErrUnknownOutcome] if the cluster does not respond. In the last two cases, the client puts the value when it can.
func (r *Registration) Set(ctx context.Context, value string) error {
	// With such a value, the key could never return.
	if len(value) > valueBytesMax {
		return fmt.Errorf("palisade: the value of %q can be at most 16 KiB, but has %d bytes",
			unhinted(r.Key), len(value))
	}
	if err := r.Err(); err != nil {
		return err
	}
	r.mu.Lock()
	update := cmp.Or(r.update, &task{done: make(chan struct{})})
	r.value, r.update = value, update
	r.mu.Unlock()
	nudge(r.changed)
	ctx, cancel := r.client.patientWithin(ctx, r.ctx, false)
	defer cancel()
	if err := r.client.proxies.awaitWithin(ctx, update, never); err != nil {
		return &unknownOutcome{why: err, matches: []error{err}}
	}
	return update.err
}

// Delete ends the registration's context, and removes the key. It waits and fails as [Lock.Unlock] does. A key that
// another instance has taken stays, and is not an error.
func (r *Registration) Delete(ctx context.Context) error {
	if r.end(ErrReleased); r.Err() != ErrReleased {
		return r.Err()
	}
	ps := r.client.proxies
	if err := ps.awaitWithin(ctx, &r.removal, r.client.releaseTime); err != nil {
		return err
	} else if isClosed(r.removal.done) {
		return r.removal.err
	}
	ps.warnUnconfirmed(r.Key)
	return nil
}

func (r *Registration) remove() {
	r.acknowledged.forget()
	for _, s := range r.sessions {
		err := s.deleteKey(r.Key)
		isGone := errors.Is(err, ErrLost) || errors.Is(err, ErrClosed) || errors.Is(err, ErrTaken) ||
			refused(err, "class_mismatch") != nil
		if !isGone || s.eviction() != nil {
			r.removal.err = cmp.Or(r.removal.err, err)
		}
	}
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	delete(r.client.registrations, r.Key)
	close(r.removal.done)
}

// deleteKey continues after a lapse, because the cluster gives every session a full TTL again after an outage.
func (s *session) deleteKey(key string) error {
	c, deletion := s.client, keyed("/v1/keys/delete", key)
	err := s.write(s.ctx, deletion)
	for round := 0; isDoubtful(err) && pause(s.ctx, round); round++ {
		err = s.write(s.ctx, deletion)
	}
	if err == nil || !s.hasLapsed() {
		return err
	}
	// An abandoned put must not arrive after the deletion.
	if err = s.abandoned.await(context.Background(), c.routines.ctx, c.proxies); err == nil {
		deletion.ticket = s.tickets.Add(1)
		_, err = c.proxies.ask(context.Background(), c.routines.ctx, nil, s.newCall(deletion))
	}
	if refused(err, "ticket_finished") != nil {
		return nil // The answer to an earlier attempt was missed.
	}
	return err
}

// awaitRemoval waits if a registration of the key is being deleted in the background.
func (c *Client) awaitRemoval(ctx context.Context, key string) error {
	c.mu.Lock()
	r := c.registrations[key]
	c.mu.Unlock()
	if r == nil || r.Err() == nil {
		return nil
	}
	ctx, cancel := c.patient(ctx, false)
	defer cancel()
	return c.proxies.awaitWithin(ctx, &r.removal, never)
}
