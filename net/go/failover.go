package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// proxies are all places that the client may ask. It stays with one until that fails.
type proxies struct {
	all       []*proxy
	preferred atomic.Int64
}

func newProxies(config Config) (*proxies, error) {
	addresses, err := parseAddresses(cmp.Or(config.URL, os.Getenv("PALISADE_URL")))
	if err != nil {
		return nil, err
	}
	token, err := newToken(config)
	if err != nil {
		return nil, err
	}
	authorities, err := readAuthorities(cmp.Or(config.Authorities, os.Getenv("PALISADE_AUTHORITIES")))
	if err != nil {
		return nil, err
	}
	ps := &proxies{}
	for _, a := range addresses {
		if !a.private && token.get() != "" {
			return nil, fmt.Errorf("palisade: the token would travel unencrypted to %v: use https:// or unix:", a)
		}
		ps.all = append(ps.all, newProxy(a, token, authorities))
	}
	return ps, nil
}

func (ps *proxies) sockets() []*proxy {
	return slices.DeleteFunc(slices.Clone(ps.all), func(p *proxy) bool { return p.socket == "" })
}

func (ps *proxies) hangUp() {
	for _, p := range ps.all {
		p.calls.CloseIdleConnections()
		p.renewals.CloseIdleConnections()
	}
}

// patience is long enough to ask every proxy.
func (ps *proxies) patience() time.Duration {
	return answerTime * time.Duration(max(2, len(ps.all)))
}

// unanswered is the error of a call whose context has ended.
func (ps *proxies) unanswered(ctx context.Context) error {
	if ctx.Err() != context.DeadlineExceeded {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w: %w%s", ErrUnavailable, context.Cause(ctx), ps.failures())
}

// failures tells what is wrong with each proxy, for the end of a message.
func (ps *proxies) failures() string {
	var text strings.Builder
	unreached := 0
	for _, p := range ps.all {
		if err := p.failure.Load(); err != nil {
			fmt.Fprintf(&text, "; %v: %s", p.address, strings.TrimPrefix((*err).Error(), "palisade: "))
			if op := new(net.OpError); errors.As(*err, &op) && op.Op == "dial" {
				unreached++
			}
		}
	}
	if unreached == len(ps.all) {
		text.WriteString(". Start `palisade dev`, or set PALISADE_URL")
	}
	return text.String()
}

// A tour is the way of one request from proxy to proxy.
type tour struct {
	*proxies
	first, tries, misfits int
}

func (ps *proxies) tour() *tour {
	return &tour{proxies: ps, first: int(ps.preferred.Load())}
}

func (t *tour) next() *proxy {
	t.tries++
	return t.all[(t.first+t.tries-1)%len(t.all)]
}

// avoid makes later requests begin elsewhere.
func (t *tour) avoid(p *proxy, why error) {
	p.failure.Store(&why)
	at := slices.Index(t.all, p)
	t.preferred.CompareAndSwap(int64(at), int64((at+1)%len(t.all)))
}

// failed notes a failure that is not final. It returns the pause before the next try, or an error if no proxy fits.
func (t *tour) failed(p *proxy, why error) (time.Duration, error) {
	t.avoid(p, why)
	if !errors.As(why, new(misfit)) {
		t.misfits = 0
	} else if t.misfits++; t.misfits >= len(t.all) {
		return 0, misfit{fmt.Errorf("%w: no URL serves the HTTP API%s", ErrUnavailable, t.failures())}
	}
	var rest time.Duration
	if t.tries%len(t.all) == 0 {
		rest = backoff(t.tries/len(t.all) - 1)
	}
	if r := refused(why, "too_many_requests"); r != nil {
		rest += time.Duration(r.RetryAfterMs) * time.Millisecond
	}
	return rest, nil
}

// ask repeats a request until it is answered or ctx ends. A proxy may hold it for as long as wait.
func ask[T any](ctx context.Context, ps *proxies, path string, request fields, wait time.Duration) (T, error) {
	var none T
	body, err := request.encode()
	if err != nil {
		return none, err
	}
	for t := ps.tour(); ctx.Err() == nil; {
		p, sent := t.next(), time.Now()
		try, cancel := context.WithTimeoutCause(ctx, wait+answerTime, errNoAnswer)
		answer, err := exchange[T](try, p, p.calls, path, body)
		cancel()
		switch {
		case err == nil || isFinal(err):
			p.failure.Store(nil)
			return answer, err
		case ctx.Err() == nil:
			rest, err := t.failed(p, err)
			if err != nil {
				return none, err
			}
			sleep(ctx, rest)
		case ctx.Err() == context.DeadlineExceeded && time.Since(sent) > wait && p.failure.Load() == nil:
			// Or callers with short deadlines would never get past a proxy that is silent.
			t.avoid(p, errNoAnswer)
		}
	}
	return none, ps.unanswered(ctx)
}

// race is ask for requests on which a lease depends. It gives a proxy a third of the time that is left and then asks
// the next as well: the first may be slow and not dead. It also returns when the request was sent that was answered.
// Each request is made after that time was read, so it names all parts that there were by then.
func race[T any](ctx context.Context, s *session, path string, request func() fields) (T, time.Duration, error) {
	type result struct {
		answer T
		err    error
		from   *proxy
		sent   time.Duration
	}
	var none T
	var tries sync.WaitGroup
	defer tries.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	t, results := s.client.proxies.tour(), make(chan result)
	var awaited *proxy
	for next := time.After(0); ; {
		select {
		case <-ctx.Done():
			return none, 0, t.unanswered(ctx)
		case <-next:
			if awaited != nil {
				t.avoid(awaited, errNoAnswer)
			}
			awaited = t.next()
			r := result{from: awaited, sent: s.client.now()}
			body, err := request().encode()
			if err != nil {
				return none, 0, err
			}
			tries.Add(1)
			go func() {
				defer tries.Done()
				try, cancel := context.WithTimeoutCause(ctx, max(s.client.ttl/3, answerTime), errNoAnswer)
				defer cancel()
				r.answer, r.err = exchange[T](try, r.from, r.from.renewals, path, body)
				select {
				case results <- r:
				case <-ctx.Done():
				}
			}()
			next = time.After(min(max(s.leaseLeft()/3, 25*time.Millisecond), 3*time.Second))
		case r := <-results:
			if r.err == nil || isFinal(r.err) {
				r.from.failure.Store(nil)
				return r.answer, r.sent, r.err
			}
			if r.from != awaited || ctx.Err() != nil {
				continue
			}
			rest, err := t.failed(r.from, r.err)
			if err != nil {
				return none, 0, err
			}
			awaited, next = nil, time.After(min(rest, max(s.leaseLeft()/3, 25*time.Millisecond)))
		}
	}
}
