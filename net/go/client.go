// Package palisade is the Go client for the Palisade lock service. It provides locks with fencing tokens, leader
// election, shared partitions, jobs that run once, lasting (persistent) and ephemeral keys, notes and watches. The
// client uses Palisade's HTTP API.
//
// Create one [Client] for your program with [New]. Then start with [Client.WithLock], [Client.Lead], [Client.Share],
// [Client.Once] or [Client.Register]. All types are safe for concurrent use.
//
// # Sessions and fences
//
// Every lock belongs to a session. The client opens one session in each shard on first use, and renews the session in
// the background. If the renewals fail for too long, the session's locks are lost.
//
// Every lock has a context, [Hold.Context], under which you should do your work. That context ends before the cluster
// can grant the key to another client, unless an operator takes the key away. A paused process can notice the loss too
// late, so set [LockOptions.FenceAt], and send the fencing token, [Grant.Fence], with every write to the protected
// resource.
//
// # Contexts
//
// The context that you pass to a call limits only that call. For example, canceling the context of [Client.Lock] ends
// the wait, but does not release a lock that the call has already returned.
//
// A call returns on time when its context ends, and a release then continues in the background. Only [Client.Once],
// [Client.Lead] and [Client.Share] wait up to 2 s longer. After a deadline, the error matches
// [context.DeadlineExceeded]. The error also matches [ErrBusy] if the key was held, or [ErrUnavailable] if the cluster
// has been failing.
//
// If a proxy or a load balancer sends a Retry-After header, the client pauses as requested, but for at most a minute.
// The pause is shorter if a renewal is due.
//
// # Errors
//
// Use [errors.Is] to compare an error with [ErrBusy], [ErrLost], [ErrUnavailable] and the other variables of this
// package. Use [errors.As] to get the details in a [BusyError], a [ConflictError], a [TakeoverError] or a [Problem].
package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"
)

// Config holds the settings of a [Client]. The zero value takes the URL, the credentials and the cluster ID from the
// environment.
type Config struct {
	// URL is a comma-separated list of proxies or nodes. Each entry is http://HOST:PORT, https://HOST:PORT or
	// unix:/PATH. An http or https URL can end with a path prefix. The default is PALISADE_URL or, if neither that
	// variable nor PALISADE_ENDPOINTS is set, the ports of "palisade dev".
	URL string
	// TTL is how long a session and its locks last without a renewal. The TTL must be between 500 ms and 1 h. The
	// default is 30 s. The cluster refuses a TTL above its limit ttl-max, which is 5 minutes by default.
	TTL time.Duration
	// Owner is the name that other clients see for this client. The default is HOST:PID.
	Owner string
	// Token is the bearer token with which the client authenticates. Token takes precedence over TokenFile. If neither
	// a token nor a token file is set, the client uses PALISADE_TOKEN.
	Token string
	// TokenFile is the path of a file that contains the bearer token. You can replace the file while the client runs.
	// The default is PALISADE_TOKEN_FILE.
	TokenFile string
	// Authorities is the path of a PEM file with the CA certificates to trust. You can replace the file while the
	// client runs. The default is PALISADE_AUTHORITIES or, if that variable is not set, the system's CAs.
	Authorities string
	// Tied makes the proxy release the client's locks and ephemeral keys as soon as this process ends, without waiting
	// for the TTL. A tied client needs the unix: URL of a proxy on the same host.
	Tied bool
	// ClusterID is the ID of the only cluster that the client may use, as printed by "palisade status". The default is
	// PALISADE_CLUSTER_ID. Without an ID, the client stays with the first cluster that responds.
	ClusterID string
	// CloseGrace is how long [Client.Close] lets locks and jobs finish before it stops them. The default is 5 s. A
	// negative value means no grace.
	CloseGrace time.Duration
	// Logger receives messages about failovers, outages, lost locks and URLs that lead to another cluster. The default
	// is [slog.Default].
	Logger *slog.Logger
	// Tracer observes the waits and holds of locks and jobs. For OpenTelemetry, use palisadeotel.NewTracer().
	Tracer Tracer
	// IgnoreEnvironment stops the client from reading the URL, the credentials, the cluster ID and the fences of
	// enclosing palisade commands from the environment.
	IgnoreEnvironment bool
}

func (c Config) getenv(name string) string {
	if c.IgnoreEnvironment {
		return ""
	}
	return os.Getenv(name)
}

// A Client communicates with one Palisade cluster. Create a client with [New], and close it with [Client.Close].
//
// A program needs only one client. Goroutines that share a client compete for locks just as separate processes do.
type Client struct {
	// Reader provides the client's read methods, such as [Reader.Get]. These reads are linearizable.
	Reader

	proxies  *proxies
	ttl      time.Duration
	owner    string
	tied     bool
	tracer   Tracer
	routines *group // Its context ends when the client is closed.
	lookups  *lane  // For calls that a proxy answers alone.
	lists    *lane  // For reads that need every shard, and for stale reads.

	releaseTime time.Duration // How long a call waits for its release.
	placePause  time.Duration // How long a member waits before it replaces a place whose work has ended.
	closeGrace  time.Duration
	stopTime    time.Duration   // How long Close waits for blocks after the grace.
	closing     context.Context // Ends when Close is called.
	beginClose  context.CancelCauseFunc
	closed      sync.Once
	closeErr    error

	blocks          *openBlocks
	explainer       explainer
	resourceWarning sync.Once
	isAmbient       bool          // It must not be used while a test cluster runs.
	watchers        chan struct{} // Has a value for each registration that watches its key.

	mu          sync.Mutex
	sessions    map[int]*session // The latest of each shard.
	lanes       map[int]*lane    // Of shards.
	slotLanes   map[int]*lane    // Of shards. A request for a slot has a header of its own, so it goes alone.
	family      *family          // The one that new sessions join, if any.
	shards      map[string]shard // Of keys.
	hasOneShard bool
	ids         map[string]bool          // Of all sessions that this client has opened.
	abandoned   map[int]*abandonedWrites // Of shards.
	conflicts   map[[2]string]bool       // The pairs of resource and key whose conflict has been logged.

	registrations map[string]*Registration // By key, until the removal has ended.
}

// New validates the configuration, reads the token file and the CA file, and returns a client. The client does not
// connect until its first call.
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
		tracer:   config.Tracer,
		routines: newGroup(),
		lookups:  newLane(proxies, batchCallsMax),
		lists:    newLane(proxies, batchCallsMax),
		lanes:    map[int]*lane{},
		sessions: map[int]*session{},
		shards:   map[string]shard{},
		ids:      map[string]bool{},

		slotLanes:   map[int]*lane{},
		abandoned:   map[int]*abandonedWrites{},
		conflicts:   map[[2]string]bool{},
		releaseTime: 10 * time.Second,
		placePause:  5 * time.Second,
		closeGrace:  min(max(cmp.Or(config.CloseGrace, 5*time.Second), 0), foreverHold),
		stopTime:    5 * time.Second,
		blocks:      newOpenBlocks(),
		isAmbient:   proxies.isAmbient(),
		watchers:    make(chan struct{}, watchersMax),

		registrations: map[string]*Registration{},
	}
	c.closing, c.beginClose = context.WithCancelCause(context.Background())
	c.explainer.client, c.explainer.waiters = c, map[*claim]*waiter{}
	c.explainer.inherited = inheritedFences(config.getenv("PALISADE_HOLDING"))
	c.Reader = c.Read(Linearizable)
	proxies.cluster.moved = c.startOver
	return c, nil
}

// patient returns a context that also ends with the client. If ctx has no deadline, it ends after a while, so that a
// wrong URL is an error and no silence. For a call that waits, it does so only if the cluster has never answered.
func (c *Client) patient(ctx context.Context, waits bool) (context.Context, func()) {
	return c.patientWithin(ctx, c.routines.ctx, waits)
}

// patientWithin is patient for a call that ends with life.
func (c *Client) patientWithin(ctx, life context.Context, waits bool) (context.Context, func()) {
	ctx, giveUp, cancel := within(ctx, life)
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
