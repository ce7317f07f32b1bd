// Package palisade is a client of Palisade's HTTP API: fenced locks, elections, lasting and ephemeral keys, notes,
// jobs that run once, and watches.
//
// A [Client] keeps what it holds in one session for each shard, which it opens at first use and renews automatically.
// Whatever is held has a context that ends before anybody else can be granted the key, unless an operator steps in. A
// paused process notices that too late, so send the fence with every write.
//
// The context that a call takes bounds that call, and not what it has acquired. All types are safe for concurrent use.
package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"
)

// Config says where the cluster is and who asks. The zero value takes all from the environment.
type Config struct {
	// URL lists proxies or nodes, with commas: http://HOST:PORT, https://HOST:PORT or unix:/PATH. The first two may
	// end with a path prefix. The default is PALISADE_URL, or else the ports of `palisade dev`.
	URL string
	// TTL is how long the session outlives its last renewal: 500 ms to 1 h, and 30 s by default.
	TTL time.Duration
	// Owner is the name that others see. The default is HOST:PID.
	Owner string
	// Token is a bearer token. It goes before TokenFile.
	Token string
	// TokenFile holds a bearer token, and may change. The default is PALISADE_TOKEN_FILE.
	TokenFile string
	// Authorities is a PEM file of the CAs to trust, and may change. The default is PALISADE_AUTHORITIES, or else the
	// CAs of the system.
	Authorities string
	// Tied frees all that the client holds as soon as this process ends. It needs a unix: URL.
	Tied bool
	// ClusterID makes the client refuse every other cluster. `palisade status` prints it. The default is
	// PALISADE_CLUSTER_ID, or else the first cluster that answers.
	ClusterID string
	// Logger gets failovers, outages, lost locks and URLs of other clusters. The default is [slog.Default].
	Logger *slog.Logger
	// IgnoreEnvironment takes no URL, credentials, cluster ID or fences from the environment.
	IgnoreEnvironment bool
}

func (c Config) getenv(name string) string {
	if c.IgnoreEnvironment {
		return ""
	}
	return os.Getenv(name)
}

// A Client talks to one cluster. A program needs only one: its goroutines exclude each other as processes do.
type Client struct {
	Reader // Linearizable reads.

	proxies  *proxies
	ttl      time.Duration
	owner    string
	tied     bool
	routines *group // Its context ends when the client is closed.
	closing  func() error
	lookups  *lane // For calls that a proxy answers alone.
	lists    *lane // For reads that need every shard, and for stale reads.

	explainer explainer

	mu          sync.Mutex
	sessions    map[int]*session // The latest of each shard.
	lanes       map[int]*lane    // Of shards.
	family      *family          // The one that new sessions join, if any.
	shards      map[string]shard // Of keys.
	hasOneShard bool
	ids         map[string]bool // Of all sessions that this client has opened.
	results     map[*task]bool  // Results of jobs that are being recorded.
}

// New checks the configuration and makes a client. It does not connect yet.
func New(config Config) (*Client, error) {
	ttl := cmp.Or(config.TTL, 30*time.Second)
	if ttl < 500*time.Millisecond || ttl > time.Hour {
		return nil, fmt.Errorf("palisade: the TTL must be between 500 ms and 1 h, not %v; "+
			"hint: use a duration such as 30 * time.Second", ttl)
	}
	proxies, err := newProxies(config)
	if err != nil {
		return nil, err
	}
	if config.Tied && len(proxies.sockets()) == 0 {
		return nil, errors.New("palisade: a tied client needs a proxy on this host; " +
			"hint: add the proxy's unix:/PATH URL")
	}
	host, _ := os.Hostname()
	c := &Client{
		proxies:  proxies,
		ttl:      ttl.Truncate(time.Millisecond),
		owner:    cmp.Or(config.Owner, fmt.Sprintf("%s:%d", cmp.Or(host, "unknown"), os.Getpid())),
		tied:     config.Tied,
		routines: newGroup(),
		lookups:  newLane(proxies),
		lists:    newLane(proxies),
		lanes:    map[int]*lane{},
		sessions: map[int]*session{},
		shards:   map[string]shard{},
		ids:      map[string]bool{},
		results:  map[*task]bool{},
	}
	c.explainer.client, c.explainer.waiters = c, map[*claim]*waiter{}
	c.explainer.inherited = inheritedFences(config.getenv("PALISADE_HOLDING"))
	c.Reader = c.Read(Linearizable)
	proxies.cluster.moved = c.startOver
	c.closing = sync.OnceValue(c.close)
	return c, nil
}

// Close ends all calls and contexts with [ErrClosed], and releases all that the client holds. So stop your work first.
// If it returns an error, the cluster was not told, and frees the keys when the session expires.
func (c *Client) Close() error {
	return c.closing()
}

func (c *Client) close() error {
	c.awaitResults()
	c.mu.Lock()
	sessions := c.validSessionsLocked()
	c.routines.cancel(ErrClosed)
	c.mu.Unlock()

	// A shard that is down must not keep the others from hearing of it.
	failures := make(chan error)
	for _, s := range sessions {
		go func() { failures <- s.close() }()
	}
	var err error
	for range sessions {
		err = cmp.Or(err, <-failures)
	}
	c.routines.stop()
	c.proxies.close()
	return err
}

// awaitResults gives the results of jobs time to be recorded, because a job without one may run again.
func (c *Client) awaitResults() {
	c.mu.Lock()
	results := slices.Collect(maps.Keys(c.results))
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), c.proxies.patience())
	defer cancel()
	for _, t := range results {
		_ = c.proxies.await(ctx, t)
	}
}

// patient returns a context that also ends with the client. If ctx has no deadline, it ends after a while, so that a
// wrong URL is an error and no silence. For a call that waits, it does so only if the cluster has never answered.
func (c *Client) patient(ctx context.Context, waits bool) (context.Context, func()) {
	ctx, giveUp, cancel := within(ctx, c.routines.ctx)
	if _, has := ctx.Deadline(); has || (waits && c.proxies.reached.Load()) {
		return ctx, cancel
	}
	timer := time.AfterFunc(c.proxies.patience(), func() {
		if !waits || !c.proxies.reached.Load() {
			giveUp(errNoAnswer)
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
