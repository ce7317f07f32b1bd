package palisade

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const placeClaimsMax = 64 // How many places a member requests at a time.

// A Member tells [Client.Share] which pool to share, and what to do with each place.
type Member struct {
	// Key names the pool.
	Key string
	// Of is the number of places. For an existing pool, it can be any size from the pool's smallest to its present one.
	Of int
	// Resource names what the places protect. Set either Resource or Advisory, as in [LockOptions].
	Resource string
	// Advisory declares that no resource checks the fences.
	Advisory bool
	// Work is required, and runs in its own goroutine for each place that this member holds. The place is released when
	// Work returns.
	//
	// The context ends with [ErrLost] if the place is lost. It ends with [ErrClosed] if the place must move or the
	// member leaves, and Work can then still save a checkpoint under [context.WithoutCancel].
	Work func(context.Context, *Lock) error
	// MaxPlaces is the most places that this member holds. Zero means the cluster's default, which is 256.
	MaxPlaces int
	// StopTimeout is how long Work may run after its context has ended. The place is then lost and released, as after
	// [LockOptions.MaxHold]. The default is 30 s.
	StopTimeout time.Duration
	// FenceAt is the resource that checks each place's fence, as in [LockOptions.FenceAt]. A failed takeover counts as
	// failed work if [TakeoverError.MayRetry] is set, and otherwise ends [Client.Share].
	FenceAt FenceTarget
}

// A share is what the cluster tells a member to do. The rule of balance exists only in the cluster.
type share struct {
	Take       int   `json:"take"`
	Free       int   `json:"free"`
	GiveBack   []int `json:"give_back"`
	Of         int   `json:"of"`
	Unassigned int   `json:"unassigned"`
	NextMs     int32 `json:"next_ms"`
}

// A sharing is one call of [Client.Share].
type sharing struct {
	Member

	client       *Client
	ctx          context.Context // Ends when the member must leave.
	fail         context.CancelCauseFunc
	running      sync.WaitGroup
	size         int // Of the pool, as last heard.
	unassigned   int
	limitWarning sync.Once

	mu  sync.Mutex
	own map[*Lock]bool // The places that are running, stopping or pausing, in any session.
}

// Share joins the fleet that divides the places of a pool, and calls [Member.Work] for each place that this member
// gets. If Work returns without being told to, Share logs a warning, releases that place, and takes another after 5 s.
// Share keeps retrying during an outage, even if the cluster has never responded to this client.
//
// Share returns nil when the client is closed, and the context's cause when ctx ends. It returns an error if the
// cluster rejects the member, or if an operator evicts the session or reports it dead. In all cases, Share first leaves
// the pool, ends the contexts of all places, and waits for Work to return, but at most [Member.StopTimeout].
func (c *Client) Share(ctx context.Context, member Member) error {
	switch {
	case member.Work == nil:
		return errors.New("palisade: Work is nil; hint: set it to the function that does the work of one place")
	case member.Advisory == (member.Resource != ""):
		return errors.New("palisade: a member needs either Resource (the name of what it protects) or Advisory")
	case member.Of < 1 || member.MaxPlaces < 0 || member.StopTimeout < 0:
		return errors.New("palisade: Of must be at least 1, and MaxPlaces and StopTimeout must not be negative")
	}
	if err := cmp.Or(checkFenceAt(member.FenceAt), c.checkFixtures()); err != nil {
		return err
	}
	ctx, fail, cancel := within(ctx, c.closing)
	defer cancel()
	c.proxies.candidates.Add(1)
	defer c.proxies.candidates.Add(-1)
	m := &sharing{Member: member, client: c, ctx: ctx, fail: fail, size: member.Of, own: map[*Lock]bool{}}
	for ; ctx.Err() == nil; pause(ctx, 0) {
		if membership, err := m.join(); err != nil {
			fail(err)
		} else {
			m.attend(membership)
		}
	}
	m.signal(func(*Lock) bool { return true })
	m.running.Wait()
	if err := context.Cause(ctx); err != ErrClosed {
		return err
	}
	return nil
}

// join never gives up on a request while its session lives, because the cluster refuses a second member in a session.
func (m *sharing) join() (membership *Grant, err error) {
	c := m.client
	w := wish{path: acquirePath, key: m.Key, stopping: c.closing, fields: &fields{
		Key: new(text(m.Key)), Resource: text(m.Resource), Advisory: m.Advisory, Member: true, MaxPlaces: m.MaxPlaces,
		Of: min(m.Of, m.size), // A size above the present one is refused, and a restore can undo an enlargement.
	}}
	err = c.outlast(m.ctx, "cannot join the pool", m.Key, func() error {
		return c.inSession(m.ctx, c.closing, m.Key, true, func(s *session) (err error) {
			membership, err = w.claim(m.ctx, s, false)
			return err
		})
	})
	return membership, err
}

// attend follows the cluster's instructions until the member must leave or loses its membership, and releases that.
func (m *sharing) attend(membership *Grant) {
	c, s := m.client, membership.session
	// The signal of a close waits for the release, so that the other members are ready for the places.
	leaving := &block{hold: membership.Hold, delaysSignal: true}
	c.blocks.enter(leaving)
	defer c.blocks.leave(leaving)
	ctx, _, cancel := within(m.ctx, membership.ctx)
	defer cancel()
	for ctx.Err() == nil {
		next, err := m.step(ctx, membership)
		if refused(err, "ticket_finished") != nil {
			membership.lose(errForced)
		} else if isRejection(err) {
			m.fail(err)
		}
		sleep(ctx, next)
	}
	if err := s.eviction(); err != nil {
		m.fail(err)
	}
	_ = c.proxies.awaitWithin(context.Background(), membership.leave(), silenceMin)
	m.running.Go(func() { _ = membership.releaseWithin(context.Background(), grace) })
}

// isRejection tells whether the cluster has refused a request for another reason than an outage or an ended session.
func isRejection(err error) bool {
	return errors.As(err, new(*Problem)) && !errors.Is(err, ErrLost) && !errors.Is(err, ErrUnavailable)
}

// step asks for the member's share and acts on it. It returns when to ask again.
func (m *sharing) step(ctx context.Context, membership *Grant) (time.Duration, error) {
	s, ps, r := membership.session, m.client.proxies, keyed(sharePath, m.Key)
	r.ticket, r.decode = membership.ticket, decode[share]
	answer, err := ps.ask(ctx, s.ctx, s.lane, s.newCall(r))
	if err != nil {
		return time.Second, err
	}
	told := answer.result.(share)
	if told.Unassigned > 0 && m.unassigned == 0 {
		ps.log(slog.LevelWarn, "some places have no owner, because all members are at their maximum; "+
			"hint: start more members, or raise MaxPlaces", "key", m.Key, "places", told.Unassigned)
	}
	m.size, m.unassigned = told.Of, told.Unassigned
	own := m.signal(func(l *Lock) bool { return slices.Contains(told.GiveBack, l.Place) })
	for wanted := min(told.Take-own, told.Free); wanted > 0; wanted -= placeClaimsMax {
		if !m.take(ctx, s, min(wanted, placeClaimsMax)) {
			break
		}
	}
	return time.Duration(told.NextMs) * time.Millisecond, nil
}
