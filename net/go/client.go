// Package palisade is a client of Palisade's HTTP API: fenced locks, elections, ephemeral keys, notes, jobs that run
// once, and watches.
//
// A [Client] keeps all that it holds in one session, which it opens at first use and renews by itself. Whatever is held
// has a context that ends before anybody else can be granted the key, unless an operator steps in. A paused process
// notices that too late, so send the fence with every write.
//
// The context that a call takes bounds that call, and not what it has acquired. All types are safe for concurrent use.
package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
)

// Config says where the cluster is and who asks. The zero value takes all from the environment.
type Config struct {
	// URL lists proxies or nodes, with commas: http://HOST:PORT, https://HOST:PORT or unix:/PATH. The default is
	// PALISADE_URL, or else the ports of `palisade dev`.
	URL string
	// TTL is how long the session outlives its last renewal: 500 ms to 1 h, and 30 s by default.
	TTL time.Duration
	// Owner is the name that others see. The default is HOST:PID.
	Owner string
	// Token is a bearer token. It goes before TokenFile.
	Token string
	// TokenFile holds a bearer token, and may change. The default is PALISADE_TOKEN_FILE.
	TokenFile string
	// Authorities is a PEM file of the authorities to trust. The default is PALISADE_AUTHORITIES, or else the system's.
	Authorities string
	// Tied frees all that the client holds as soon as this process ends. It needs a unix: URL.
	Tied bool
}

// A Client talks to one cluster. A program needs only one: its goroutines exclude each other as processes do.
type Client struct {
	Reader // Linearizable reads.

	proxies *proxies
	ttl     time.Duration
	owner   string
	tied    bool
	now     func() time.Duration

	open     context.Context // Ends when Close begins.
	shut     context.CancelCauseFunc
	ties     context.Context // Ends when Close has closed the session.
	untie    context.CancelFunc
	routines sync.WaitGroup
	closing  func() error

	mu      sync.Mutex
	current *session
	ids     map[string]bool // Of all parts of sessions that this client has opened.
}

// New checks the configuration and makes a client. It does not connect yet.
func New(config Config) (*Client, error) {
	ttl := cmp.Or(config.TTL, 30*time.Second)
	if ttl < 500*time.Millisecond || ttl > time.Hour {
		return nil, fmt.Errorf("palisade: the TTL is %v: give 500 ms to 1 h, such as 30 * time.Second", ttl)
	}
	proxies, err := newProxies(config)
	if err != nil {
		return nil, err
	}
	if config.Tied && len(proxies.sockets()) == 0 {
		return nil, errors.New("palisade: a tied client needs a proxy on this host: give its URL as unix:/PATH")
	}
	host, _ := os.Hostname()
	c := &Client{
		proxies: proxies,
		ttl:     ttl.Truncate(time.Millisecond),
		owner:   cmp.Or(config.Owner, fmt.Sprintf("%s:%d", cmp.Or(host, "unknown"), os.Getpid())),
		tied:    config.Tied,
		now:     sinceBoot,
		ids:     map[string]bool{},
	}
	c.Reader = c.Read(Linearizable)
	c.open, c.shut = context.WithCancelCause(context.Background())
	c.ties, c.untie = context.WithCancel(context.Background())
	c.closing = sync.OnceValue(c.close)
	return c, nil
}

// Close ends all calls and contexts with [ErrClosed], and releases all that the client holds. So stop your work first.
// If it returns an error, the cluster was not told, and frees the keys when the session expires.
func (c *Client) Close() error {
	return c.closing()
}

func (c *Client) close() (err error) {
	c.mu.Lock()
	s := c.current
	wasValid := s != nil && s.remaining() > 0
	c.shut(ErrClosed)
	c.mu.Unlock()

	if wasValid && s.isOpen() {
		err = s.close()
	}
	c.untie()
	c.routines.Wait()
	c.proxies.hangUp()
	return err
}

// spawn runs work in a goroutine that Close waits for, unless Close has begun.
func (c *Client) spawn(work func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spawnLocked(work)
}

func (c *Client) spawnLocked(work func()) bool {
	if c.open.Err() != nil {
		return false
	}
	c.routines.Add(1)
	go func() {
		defer c.routines.Done()
		work()
	}()
	return true
}

// part returns the part of the open session that takes a key. It opens a session if the last is lost.
func (c *Client) part(ctx context.Context, key string) (*part, error) {
	ctx, cancel := c.patient(ctx)
	defer cancel()
	for ctx.Err() == nil {
		s := c.sessionOrNew(key)
		select {
		case <-s.opened:
			if s.remaining() > 0 {
				return s.partFor(ctx, key)
			}
		case <-s.ctx.Done():
			// An open that ran out of time is begun anew, because its lease counts from its first try.
			if err := context.Cause(s.ctx); !errors.Is(err, ErrLost) && !errors.Is(err, errNoAnswer) {
				return nil, err
			}
			pause(ctx, 0)
		case <-ctx.Done():
		}
	}
	return nil, c.proxies.unanswered(ctx)
}

func (c *Client) sessionOrNew(near string) *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || c.current.remaining() == 0 {
		s := newSession(c)
		c.current = s
		c.spawnLocked(func() { s.run(near) })
	}
	return c.current
}

func (c *Client) hasOpened(sessionID string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ids[sessionID]
}

// patient gives a context without a deadline one, so that a wrong URL is an error and no silence.
func (c *Client) patient(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has {
		return context.WithCancel(ctx)
	}
	return context.WithTimeoutCause(ctx, c.proxies.patience(), errNoAnswer)
}
