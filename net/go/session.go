package palisade

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// A session keeps the lease on which all claims and keys of a client depend, in whichever shards they are.
type session struct {
	client *Client
	ctx    context.Context // Ends when the client stops believing in the session.
	end    context.CancelCauseFunc
	opened chan struct{}
	secret string // Set before opened is closed.
	home   *part  // Likewise.

	mu      sync.Mutex
	renewed time.Duration // When the last renewal was sent that was answered, or the first try of the open.
	further []*part       // Each renewal names them all.
	joins   map[int]*join // By their shards. There are none if the cluster has only one.
	shards  map[string]int
	keys    map[string]*Registration
}

func newSession(c *Client) *session {
	s := &session{
		client:  c,
		opened:  make(chan struct{}),
		renewed: c.now(),
		joins:   map[int]*join{},
		shards:  map[string]int{},
		keys:    map[string]*Registration{},
	}
	s.ctx, s.end = context.WithCancelCause(c.open)
	return s
}

func (s *session) isOpen() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// leaseLeft is how long the lease may still be believed in. Once it is not positive, it never is again.
func (s *session) leaseLeft() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaseLeftLocked()
}

func (s *session) leaseLeftLocked() time.Duration {
	margin := min(s.client.ttl/10, time.Second)
	return s.renewed + s.client.ttl - margin - s.client.now()
}

// remaining reads the clock, and ends the session if its lease is over. It is 0 for a session that has ended.
func (s *session) remaining() time.Duration {
	if s.ctx.Err() != nil {
		return 0
	}
	left := s.leaseLeft()
	if left <= 0 {
		s.end(fmt.Errorf("%w: no renewal was answered in time%s", ErrLost, s.client.proxies.failures()))
	}
	return max(left, 0)
}

// run is the life of the session. It begins in the shard of the key near.
func (s *session) run(near string) {
	s.client.spawn(func() {
		for sleep(s.ctx, min(s.remaining(), glance)) {
		}
	})
	if err := s.open(near); err != nil {
		s.end(err)
		return
	}
	s.client.spawn(func() {
		if s.client.tied {
			s.awaitTie()
		}
		if s.ctx.Err() == nil {
			close(s.opened)
		}
	})
	for failures := 0; s.ctx.Err() == nil; {
		if rest := s.untilRenewal(); rest > 0 {
			sleep(s.ctx, min(rest, glance))
		} else if s.renew() {
			failures = 0
		} else {
			pause(s.ctx, failures)
			failures++
		}
	}
}

func (s *session) open(near string) error {
	c := s.client
	secret := make([]byte, 16)
	if _, err := rand.Read(secret); err != nil {
		return fmt.Errorf("palisade: cannot draw a secret: %w", err)
	}
	ctx, cancel := context.WithTimeoutCause(s.ctx, c.proxies.patience(), errNoAnswer)
	defer cancel()
	s.secret = hex.EncodeToString(secret)
	answer, _, err := race[opened](ctx, s, "/v1/sessions/open", func() fields { return s.opening("near", near) })
	if err != nil {
		return err
	}
	s.home = newPart(s, answer)
	if answer.Shard != nil {
		j := &join{task: &task{done: make(chan struct{})}, part: s.home}
		close(j.done)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.joins[*answer.Shard] = j
	}
	return nil
}

func (s *session) untilRenewal() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewed + s.client.ttl/3 - s.client.now()
}

// renew tells whether the cluster has renewed the session.
func (s *session) renew() bool {
	answer, sent, err := race[struct {
		Lost    []uint64 `json:"lost_tickets"`
		OfParts []struct {
			ID      string   `json:"session_id"`
			Tickets []uint64 `json:"tickets"`
		} `json:"lost"`
	}](s.ctx, s, "/v1/sessions/renew", s.whole)
	if errors.Is(err, ErrLost) {
		s.end(err)
	} else if isFinal(err) {
		// The lease still runs, and a token that is refused may be replaced before it ends.
		t := s.client.proxies.tour()
		t.avoid(t.next(), err)
	}
	if err != nil {
		return false
	}
	s.home.lose(answer.Lost)
	for _, lost := range answer.OfParts {
		if p := s.furtherPart(lost.ID); p != nil {
			p.lose(lost.Tickets)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaseLeftLocked() > 0 {
		s.renewed = sent
		return true
	}
	return false
}

func (s *session) close() error {
	patience := min(s.leaseLeft(), s.client.proxies.patience())
	ctx, cancel := context.WithTimeoutCause(context.Background(), patience, errNoAnswer)
	defer cancel()
	_, _, err := race[struct{}](ctx, s, "/v1/sessions/close", s.whole)
	if errors.Is(err, ErrLost) {
		return nil
	}
	return err
}

// awaitTie begins to tie the session, and gives that a moment, so that a crash right after the first grant is covered.
// A tie is never closed for being late, so every proxy on a Unix socket gets one, and the first counts.
func (s *session) awaitTie() {
	ctx, settled := context.WithTimeout(s.ctx, answerTime)
	defer settled()
	// The connections outlast a loss, because the work under the locks may still be stopping.
	ties, hangUp := context.WithCancel(s.client.ties)
	s.client.spawn(func() {
		<-s.ctx.Done()
		sleep(ties, 2*s.client.ttl)
		hangUp()
	})
	sockets := s.client.proxies.sockets()
	var failures atomic.Int64
	for _, p := range sockets {
		failed := sync.OnceFunc(func() {
			if failures.Add(1) == int64(len(sockets)) {
				settled()
			}
		})
		s.client.spawn(func() { s.tie(ties, p, settled, failed) })
	}
	<-ctx.Done()
}

// tie keeps a connection open whose end closes the session.
func (s *session) tie(ctx context.Context, p *proxy, tied, failed func()) {
	body, _ := fields{"session": s.home.handle}.encode()
	for round := 0; s.ctx.Err() == nil; round++ {
		if stream, err := p.send(ctx, p.calls, "/v1/sessions/tie", body); err == nil {
			tied()
			_, _ = io.Copy(io.Discard, stream)
			stream.Close()
			round = 0
		} else if errors.Is(err, ErrLost) || (isFinal(err) && !s.isOpen()) {
			s.end(err)
		} else {
			failed()
		}
		pause(s.ctx, round)
	}
}

// during repeats a request until it is answered, or ctx or the session ends.
func during[T any](ctx context.Context, s *session, path string, request fields, wait time.Duration) (T, error) {
	ctx, cancel := within(ctx, s.ctx)
	defer cancel()
	answer, err := ask[T](ctx, s.client.proxies, path, request, wait)
	// The cause of ctx may be the loss of some other session, so only an answer counts.
	if ctx.Err() == nil && errors.Is(err, ErrLost) {
		s.end(err)
	}
	return answer, err
}
