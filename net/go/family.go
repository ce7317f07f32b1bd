package palisade

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// A family is the sessions that share a secret, at most one in each shard. One tie covers them all.
type family struct {
	client  *Client
	secret  string
	members []*session // Under the client's mutex, as is hangUp.
	hangUp  context.CancelFunc

	tying   sync.Once
	settled chan struct{} // Closed when a proxy has the tie, all have failed, or they have had their time.
	refusal error         // Set before settled is closed.
}

func newFamily(c *Client) *family {
	secret := make([]byte, 16)
	rand.Read(secret)
	return &family{client: c, secret: hex.EncodeToString(secret), settled: make(chan struct{})}
}

// leave takes a session that has ended. The tie outlasts the last session, whose work may still be stopping.
func (f *family) leave(s *session) {
	c := f.client
	if !c.tied || (isClosed(s.opened) && !sleep(c.routines.ctx, 2*c.ttl)) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f.members = slices.DeleteFunc(f.members, func(member *session) bool { return member == s })
	if len(f.members) > 0 {
		return
	}
	if c.family == f {
		c.family = nil
	}
	if f.hangUp != nil {
		f.hangUp()
	}
}

// awaitTie gives the tie of a tied client a moment, so that a crash right after the first grant is covered.
func (f *family) awaitTie(ctx context.Context) error {
	if !f.client.tied {
		return nil
	}
	f.tying.Do(f.tieEverywhere)
	select {
	case <-f.settled:
		return f.refusal
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// tieEverywhere uses every proxy on a Unix socket, because a tie is never closed for being late. The first counts.
func (f *family) tieEverywhere() {
	c, sockets := f.client, f.client.proxies.sockets()
	ctx, hangUp := context.WithCancel(c.proxies.routines.ctx)
	c.mu.Lock()
	if f.hangUp = hangUp; len(f.members) == 0 {
		hangUp()
	}
	c.mu.Unlock()
	outcomes := make(chan error, len(sockets))
	for _, socket := range sockets {
		c.proxies.routines.spawn(func() { f.tie(ctx, socket, outcomes) })
	}
	c.routines.spawn(func() {
		defer close(f.settled)
		var refused error
		enough := time.After(answerTime)
		for range sockets {
			select {
			case err := <-outcomes:
				if err == nil {
					return
				}
				if isFinal(err) || isDoubtful(err) {
					refused = err
				}
			case <-enough:
				return
			case <-c.routines.ctx.Done():
				return
			}
		}
		if f.refusal = refused; refused != nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.family == f {
				c.family = nil
			}
		}
	})
}

// tie keeps a connection open whose end closes the sessions. It sends the outcome of its first attempt.
func (f *family) tie(ctx context.Context, socket *route, first chan<- error) {
	ps, hasWarned := f.client.proxies, false
	for round := 0; ctx.Err() == nil; round++ {
		s := f.validMember()
		if s == nil {
			pause(ctx, round)
			continue
		}
		connected, disconnect := context.WithCancel(ctx)
		r := &s.newCall(request{path: tiePath}).request
		answer, err := ps.exchange(connected, &attempt{route: socket, request: r, isFresh: true})
		if first != nil {
			first <- err
			first = nil
		}
		switch {
		case err == nil:
			_, _ = io.Copy(io.Discard, answer.result.(*stream))
			round, hasWarned = 0, false
		case errors.Is(err, ErrLost):
			round = 0 // The other sessions may have ended too.
		case !hasWarned && ctx.Err() == nil:
			hasWarned = true
			ps.log(slog.LevelWarn, "cannot tie the session, retrying", "url", socket.String(), "error", err)
		}
		disconnect()
		sleep(ctx, max(backoff(round), retryAfter(err)))
	}
}

func (f *family) validMember() *session {
	f.client.mu.Lock()
	defer f.client.mu.Unlock()
	if at := slices.IndexFunc(f.members, (*session).isValid); at >= 0 {
		return f.members[at]
	}
	return nil
}
