// Package palisadelock lets a Kubernetes controller elect its leader in Palisade instead of in a Kubernetes Lease. The
// package provides a resource lock for client-go's leaderelection package, which controller-runtime also uses.
//
// Create a lock with [New], and pass the lock to client-go's leader elector. Candidates watch the election,
// and compete as soon as it has no leader. The leader gets a fencing token from [Lock.Leadership].
//
// Do the leader's work under [Lock.Context], which ends when the leader's lease does. The context that the elector
// provides ends later, possibly after another candidate has become the leader.
package palisadelock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"palisade.invalid/palisade"
)

// Palisade decides when another's lease is over, so the elector is told of a lease that it never sees expire.
const othersLeaseSeconds = 365 * 24 * 60 * 60

// A Lock is one candidate in an election. It implements [resourcelock.Interface]. Use a Lock with only one elector at a
// time.
type Lock struct {
	client        *palisade.Client
	key, identity string
	recheck       time.Duration // How often a standby asks without news, because a watch can lag or skip a short term.

	mu       sync.Mutex
	campaign *campaign // Nil unless the elector waits to lead.
	term     *term     // The latest, or the first before it has begun.
	upcoming *term     // The next to begin.
}

var _ resourcelock.Interface = (*Lock)(nil)

// New returns a candidate for the election that has this key. Other clients see identity as the leader's value. The
// pod's name is a good identity. New returns an error if client is nil, or if key or identity is empty.
//
// The client's TTL must be at least twice the elector's LeaseDuration. The default TTL of 30 s fits the usual
// LeaseDuration of 15 s.
func New(client *palisade.Client, key, identity string) (*Lock, error) {
	if client == nil || key == "" || identity == "" {
		return nil, errors.New("palisadelock: the client, the election's key and the identity are required; " +
			"hint: use the pod's name as the identity")
	}
	first := newTerm()
	return &Lock{client: client, key: key, identity: identity, recheck: 4 * time.Second, term: first, upcoming: first}, nil
}

// Leadership returns this candidate's most recent leadership, or nil if the candidate has never led. Use the result to
// get the fencing token and to make guarded writes. The leadership may already have ended.
func (l *Lock) Leadership() *palisade.Leadership {
	return l.latest().leadership.Load()
}

// Context returns a context that ends when parent ends, or when this candidate's most recent leadership ends. If the
// candidate has not led yet, the context ends when the first leadership ends. Call the returned function to release the
// context's resources.
//
// The context checks the clock on every call of Done or Err. If a paused process resumes after its lease has run out,
// the context has therefore already ended. After a loss, [context.Cause] returns an error that matches
// [palisade.ErrLost]. It is also a loss if the elector fails to renew the leadership.
//
// To campaign again, run each elector under a new context from this method. When the elector and your work have
// returned, call that context's cancel function. Only then does Context move on from an ended leadership to the next,
// so that the old leader's work cannot get a live context.
func (l *Lock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	l.mu.Lock()
	t := l.term
	if t.isFinished() {
		t = l.upcoming
	}
	l.mu.Unlock()
	return t.context(parent)
}

func (l *Lock) latest() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

// Get returns the election record. The elector calls this method.
//
// If this candidate is not the leader, Get blocks until this candidate is elected or there is a new leader to report.
// The elector therefore takes over without waiting for its RetryPeriod.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	record, err := l.next(ctx)
	if err != nil {
		return nil, nil, err
	}
	raw, err := json.Marshal(record)
	return &record, raw, err
}

func (l *Lock) next(ctx context.Context) (record resourcelock.LeaderElectionRecord, err error) {
	c, record, err := l.join(ctx)
	if c == nil {
		return record, err
	}
	leader, err := l.await(ctx, c)
	if leader == nil {
		return record, err // The elector takes a vacancy by Update.
	}
	record.HolderIdentity, record.LeaseDurationSeconds = leader.Value, othersLeaseSeconds
	if record.LeaderTransitions = int(leader.Epoch); leader.Value == "" {
		record.HolderIdentity = leader.Owner + "/" + leader.SessionID // An empty identity would mean a vacancy.
	}
	return record, nil
}

// join returns the campaign to wait for. To an elector that has won, it returns its record or its loss instead.
func (l *Lock) join(ctx context.Context) (_ *campaign, vacancy resourcelock.LeaderElectionRecord, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if leads, err := l.term.leads(ctx); leads || err != nil {
		return nil, l.term.record, err
	}
	if l.campaign == nil || l.campaign.ctx.Err() != nil {
		l.campaign = l.startCampaign(ctx)
	}
	if l.campaign.leadership != nil {
		return nil, vacancy, nil
	}
	return l.campaign, vacancy, nil
}

// Create passes the record to [Lock.Update]. Create exists only to implement [resourcelock.Interface]: the elector does
// not call this method, because [Lock.Get] never reports a missing record.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.Update(ctx, record)
}

// Update begins or renews a leadership, or resigns if the record names no holder. The elector calls this method.
//
// Beginning or renewing fails if this candidate is not the leader, or if the session's lease has less time left than
// the record's lease duration. Only a resignation sends a request, because the client renews its session in the
// background.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if record.HolderIdentity == "" {
		return l.latest().release(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.campaign; c != nil {
		return l.accept(ctx, c, record)
	}
	return l.term.renew(ctx, record)
}

// accept starts a term with what the campaign has won.
func (l *Lock) accept(ctx context.Context, c *campaign, record resourcelock.LeaderElectionRecord) error {
	if c.leadership == nil {
		return fmt.Errorf("palisadelock: %s is not the leader of %q", l.identity, l.key)
	}
	// Unless the campaign is told that the leadership is taken, its end resigns, so that the next candidate can lead.
	l.campaign = nil
	defer c.end(nil)
	if err := outlasts(c.leadership, record); err != nil {
		return err
	}
	if !c.keep() {
		return context.Cause(c.ctx)
	}
	l.beginTerm(ctx, c.leadership, record)
	return nil
}

func (l *Lock) beginTerm(ctx context.Context, won *palisade.Leadership, record resourcelock.LeaderElectionRecord) {
	l.term, l.upcoming = l.upcoming, newTerm()
	l.term.begin(ctx, won, record)
}

// RecordEvent does nothing, because the election has no Kubernetes object to record events on.
func (l *Lock) RecordEvent(string) {}

// Identity returns the identity of this candidate, as passed to [New].
func (l *Lock) Identity() string { return l.identity }

// Describe returns the name of the election for the elector's log, in the form palisade/KEY.
func (l *Lock) Describe() string { return "palisade/" + l.key }
