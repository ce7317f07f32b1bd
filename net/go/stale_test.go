package palisade

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

type ageKey struct{}

// behindFirewall returns a client with many idle connections, and a function after which all of those are silent.
func behindFirewall(t *testing.T) (_ *Client, forget func()) {
	const idle = 8
	m, age := unstartedMock(t), new(atomic.Int64)
	m.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		return context.WithValue(ctx, ageKey{}, age.Load())
	}
	m.Start()
	m.always(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Context().Value(ageKey{}) != age.Load():
			silence(w, r)
		case r.URL.Path == writePath:
			respond(200, `{"revision":"1"}`)(w, r)
		default:
			usual(w, r)
		}
	})
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	sessionOf(t, client, "k")
	var all sync.WaitGroup
	gate := make(chan struct{})
	for range idle {
		m.will(getPath, after(gate, usual))
		all.Go(func() { _, _ = askFor[object](background, client.proxies, nil, keyed(getPath, "k")) })
		<-m.got(getPath)
	}
	close(gate)
	all.Wait()
	return client, func() { age.Add(1) }
}

func TestAShortTimeoutGetsPastForgottenConnections(t *testing.T) {
	short := LockOptions{Advisory: true, Wait: time.Second}
	for name, call := range map[string]func(context.Context, *Client, *Lock) error{
		"wait":     func(_ context.Context, c *Client, _ *Lock) error { return errorOf(c.Lock(background, "k", short)) },
		"deadline": func(ctx context.Context, c *Client, _ *Lock) error { return errorOf(c.Lock(ctx, "k", fenced)) },
		"try":      func(ctx context.Context, c *Client, _ *Lock) error { return errorOf(c.TryLock(ctx, "k", fenced)) },
		"write":    func(ctx context.Context, c *Client, _ *Lock) error { return errorOf(c.Set(ctx, "k", "v")) },
		"register": func(ctx context.Context, c *Client, _ *Lock) error { return errorOf(c.Register(ctx, "k", "v")) },
		"note":     func(ctx context.Context, _ *Client, held *Lock) error { return held.SetNote(ctx, "n") },
		"release":  func(ctx context.Context, _ *Client, held *Lock) error { return held.Unlock(ctx) },
		"read": func(ctx context.Context, c *Client, _ *Lock) error {
			return errorOf(read[object](ctx, c.Reader, keyed(getPath, "k")))
		},
		"job": func(_ context.Context, c *Client, _ *Lock) error {
			job := Job{Key: "k", Slot: "v1", Wait: time.Second}
			return errorOf(c.Once(background, job, func(context.Context, *Run) error { return nil }))
		},
		"new session": func(ctx context.Context, c *Client, _ *Lock) error {
			sessionOf(t, c, "k").end(ErrLost)
			return errorOf(c.Lock(ctx, "k", fenced))
		},
		"behind other calls": func(ctx context.Context, c *Client, _ *Lock) error {
			for range flightsMax {
				s := sessionOf(t, c, "k")
				s.lane.add(s.newRelease(s.tickets.Add(1)))
			}
			return errorOf(c.TryLock(ctx, "k", fenced))
		},
	} {
		client, forget := behindFirewall(t)
		held := lock(t, client, "held")
		forget()
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(background, 2900*time.Millisecond) // Before any usual retry.
			defer cancel()
			check(t, call(ctx, client, held))
		})
	}
}

func TestAShortTimeoutLeavesAloneARequestThatTheProxyMayHold(t *testing.T) {
	client, forget := behindFirewall(t)
	forget()
	held := newCall(request{path: waitPath, wait: time.Minute})
	client.proxies.start(nil, held)
	defer held.abandon(errSuperseded)
	until(func() (isSent bool) {
		client.proxies.reusers.Range(func(_, _ any) bool { isSent = true; return false })
		return isSent
	})
	ctx, cancel := context.WithTimeout(background, 2900*time.Millisecond) // Before any usual retry.
	defer cancel()
	check(t, errorOf(client.TryLock(ctx, "k", fenced)))
	f := held.flight.Load()
	f.mu.Lock()
	defer f.mu.Unlock()
	equal(t, held.tour, nil)
}

func TestTheClientDoesNotUseTheDefaultTransport(t *testing.T) {
	defer func(transport http.RoundTripper, client *http.Client) {
		http.DefaultTransport, http.DefaultClient = transport, client
	}(http.DefaultTransport, http.DefaultClient)
	m := newMock(t)
	http.DefaultTransport, http.DefaultClient = nil, nil
	_, err := connect(t, Config{URL: m.URL}).Lock(background, "k", LockOptions{Advisory: true, FenceAt: Gate(m.URL + "/g")})
	check(t, err)
}
