package palisade

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A message names at most this many keys.
const keysShown = 10

// errOtherShard ends a session that the cluster has opened in another shard than the client expected.
var errOtherShard = fmt.Errorf("%w: the cluster's shards have changed", ErrLost)

// A lapse is the loss of a session whose lease has run out.
type lapse struct {
	error
	at time.Time
}

func (l *lapse) Unwrap() error { return l.error }

// A session keeps the lease on which a client's claims and keys in one shard depend.
type session struct {
	client  *Client
	family  *family
	lane    *lane
	key     string          // A key of its shard.
	ctx     context.Context // Ends when the client stops believing in the session.
	cancel  context.CancelCauseFunc
	tickets atomic.Uint64
	opened  chan struct{} // Closed when the cluster has opened the session.
	ready   chan struct{} // Closed when claims may be sent.
	handle  string        // Set before opened is closed, as are id and cluster.
	id      string
	cluster string
	queues  localQueues
	waits   waits

	abandoned *abandonedWrites // Of all sessions that the client has had in this shard.
	hasRunOut atomic.Bool      // The lease was over when the session ended.

	mu       sync.Mutex
	ttl      time.Duration
	renewed  time.Duration // When the latest renewal was sent that has succeeded, or the first attempt of the open.
	claims   map[uint64]*claim
	failures map[*route]error // Of the present renewal.
}

func newSessionLocked(c *Client, f *family, at shard, key string) *session {
	s := &session{
		abandoned: c.abandonedLocked(at),
		client:    c,
		family:    f,
		lane:      c.laneLocked(at, c.lanes, batchCallsMax),
		key:       key,
		queues:    localQueues{byKey: map[string]*localQueue{}},
		waits:     waits{added: make(chan struct{}, 1), queued: map[uint64]*call{}},
		opened:    make(chan struct{}),
		ready:     make(chan struct{}),
		ttl:       c.ttl,
		renewed:   c.proxies.now(),
		claims:    map[uint64]*claim{},
		failures:  map[*route]error{},
	}
	s.ctx, s.cancel = context.WithCancelCause(c.routines.ctx)
	return s
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// nudge fills a channel that has room for one value, unless it is full already.
func nudge(news chan<- struct{}) {
	select {
	case news <- struct{}{}:
	default:
	}
}

// leaseLeft is how long the lease may still be believed in. Once it is not positive, it never is again.
func (s *session) leaseLeft() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaseLeftLocked()
}

func (s *session) leaseLeftLocked() time.Duration {
	margin := min(s.ttl/10, time.Second)
	return s.renewed + s.ttl - margin - s.client.proxies.now()
}

// remaining reads the clock, and ends the session if its lease is over. It is 0 for a session that has ended.
func (s *session) remaining() time.Duration {
	if s.ctx.Err() != nil {
		return 0
	}
	left := s.leaseLeft()
	if left <= 0 {
		why := "; hint: if this process was paused or the cluster was slow, use a longer TTL"
		if failures := s.renewalFailures(); failures != "" {
			why = " because the cluster is unavailable" + enclose(failures)
		}
		s.end(&lapse{fmt.Errorf("%w: the session was not renewed in time%s", ErrLost, why), time.Now()})
	}
	return max(left, 0)
}

func (s *session) hasLapsed() bool { return errors.As(context.Cause(s.ctx), new(*lapse)) }

// eviction is nil unless an operator has ended the session, after which the client must not come back automatically.
func (s *session) eviction() error {
	ended := refused(context.Cause(s.ctx), "session_ended")
	if ended == nil || (ended.Cause != "evicted" && ended.Cause != "reported_dead") {
		return nil
	}
	return ended
}

func (s *session) noteRenewalFailure(r *route, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures[r] = why
}

// isFailing tells whether the session has ended, or its present renewal has failed so far.
func (s *session) isFailing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx.Err() != nil || len(s.failures) > 0
}

func (s *session) renewalFailures() string {
	s.mu.Lock()
	failures := maps.Clone(s.failures)
	s.mu.Unlock()
	return s.client.proxies.describe(func(r *route) error { return failures[r] })
}

// end stops the belief in the session. It tells the cluster nothing, because the work may still be stopping.
func (s *session) end(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnLocked("lost the session and its keys", cause)
	if s.ctx.Err() == nil {
		s.hasRunOut.Store(s.leaseLeftLocked() <= 0)
	}
	s.cancel(cause)
}

// warnLocked logs trouble with the keys that it affects. It is quiet, and returns false, if the session holds nothing.
func (s *session) warnLocked(message string, why any) bool {
	var keys []string
	for _, c := range s.claims {
		if c.isGiven.Load() && c.ended() == nil && len(keys) < keysShown {
			keys = append(keys, c.key)
		}
	}
	if slices.Sort(keys); len(keys) > 0 {
		s.client.proxies.log(slog.LevelWarn, message, "keys", slices.Compact(keys), "error", why)
	}
	return len(keys) > 0
}

// run is the life of the session.
func (s *session) run(at shard) {
	s.client.routines.spawn(func() {
		for sleep(s.ctx, min(s.remaining(), glance)) {
		}
		s.dropClaims()
		s.family.leave(s)
	})
	if err := s.open(at); err != nil {
		s.end(err)
		return
	}
	close(s.opened)
	liveSessions.Store(s, nil)
	defer liveSessions.Delete(s)
	s.client.routines.spawn(func() {
		if err := s.family.awaitTie(s.ctx); err != nil {
			s.end(err)
			return
		}
		// After a very late answer, the caller would get a lock that is about to be lost.
		for round := 0; s.remaining() < s.ttl/3; round++ {
			if !pause(s.ctx, min(round, 2)) {
				return
			}
		}
		close(s.ready)
		s.waitForAll()
	})
	s.end(s.renew())
}

type opening struct {
	Session string `json:"session"`
	ID      string `json:"session_id"`
	TTLMs   uint32 `json:"ttl_ms"`
	Shard   *int   `json:"shard"` // If the cluster has several.
}

func (s *session) open(at shard) error {
	c := s.client
	content := &fields{Secret: s.family.secret, TTLMs: c.ttl.Milliseconds(), Owner: text(c.owner), Key: new(text(s.key))}
	r := request{path: openPath, fields: content, isHasty: true, lease: s.leaseLeft}
	answer, err := askFor[opening](s.ctx, c.proxies, nil, r)
	if err != nil {
		return err
	}
	if (answer.Shard != nil) != (at.Of > 1) || (answer.Shard != nil && *answer.Shard != at.Number) {
		c.forgetShards()
		return errOtherShard
	}
	s.cluster = c.proxies.grantingCluster()
	c.mu.Lock()
	c.ids[answer.ID] = true
	c.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handle, s.id, s.ttl = answer.Session, answer.ID, min(s.ttl, time.Duration(answer.TTLMs)*time.Millisecond)
	return nil
}

type renewal struct {
	Lost []uint64 `json:"lost_tickets"`
}

func (s *session) newRenewal() *call {
	return s.newCall(request{path: renewPath, insists: true, lease: s.leaseLeft, decode: decode[renewal]})
}

func (s *session) loseAll(r renewal) {
	for _, ticket := range r.Lost {
		s.lose(ticket)
	}
}

// renew keeps the session alive, and returns why it has ended.
func (s *session) renew() error {
	r := s.newRenewal()
	r.due = func() time.Duration {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.renewed + s.ttl/3
	}
	r.failing = func() bool {
		why := s.client.proxies.failures()
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.warnLocked("cannot renew the session, retrying", why)
	}
	r.repeat = func(answer reply, sent time.Duration) {
		s.loseAll(answer.result.(renewal))
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.leaseLeftLocked() > 0 {
			s.renewed = sent
			clear(s.failures)
		}
	}
	_, err := s.client.proxies.ask(context.Background(), s.ctx, nil, r)
	return err
}

// close tells the cluster that the session is over.
func (s *session) close(patience time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), min(s.leaseLeft(), patience), errNoAnswer)
	defer cancel()
	r := s.newCall(request{path: "/v1/sessions/close", lease: s.leaseLeft})
	r.failing = func() bool { return true } // The caller gets the error.
	if _, err := s.client.proxies.ask(ctx, context.Background(), nil, r); !errors.Is(err, ErrLost) {
		return err
	}
	return nil
}

// newCall makes a call in the name of the session.
func (s *session) newCall(r request) *call {
	r.session = s
	return newCall(r)
}
