// Package palisadelock lets client-go's leader election, and so controller-runtime, elect a leader in Palisade.
//
// Candidates wait in Palisade's queue and do not poll. The leader gets a fencing token, and a context that ends with
// its lease. The elector's own context ends later, so do the work under [Lock.Context].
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

// A Lock is one candidate of an election. Give it to one elector at a time.
type Lock struct {
	client        *palisade.Client
	key, identity string

	mu       sync.Mutex
	campaign *campaign // Nil unless the elector waits to lead.
	term     *term     // The latest, or the first before it has begun.
}

var _ resourcelock.Interface = (*Lock)(nil)

// New returns a candidate for the election with this key. Others see the identity as the leader's value. Give the
// client a TTL of at least twice the elector's LeaseDuration, as the defaults of both are.
func New(client *palisade.Client, key, identity string) (*Lock, error) {
	if client == nil || key == "" || identity == "" {
		return nil, errors.New("palisadelock: the client, the election's key and the identity are required; " +
			"hint: use the pod's name as the identity")
	}
	return &Lock{client: client, key: key, identity: identity, term: newTerm()}, nil
}

// Leadership has the fence of the latest leadership, and makes guarded writes. It is nil until the elector has led.
func (l *Lock) Leadership() *palisade.Leadership {
	return l.latest().leadership.Load()
}

// Context returns a context that ends with parent, and with the latest leadership. Before the first election it ends
// with the first leadership. It reads the clock at each question, so it has ended as soon as a paused process wakes too
// late. After a loss its [context.Cause] matches [palisade.ErrLost].
func (l *Lock) Context(parent context.Context) (context.Context, context.CancelFunc) {
	return l.latest().context(parent)
}

func (l *Lock) latest() *term {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.term
}

// Get is for the elector. A candidate joins the queue, and Get waits until it is elected or another leader is. So the
// elector learns of its turn without waiting for its RetryPeriod.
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
	select {
	case leader := <-c.leaders:
		record.HolderIdentity, record.LeaseDurationSeconds = leader.Value, othersLeaseSeconds
		if record.LeaderTransitions = int(leader.Epoch); leader.Value == "" {
			record.HolderIdentity = leader.Owner + "/" + leader.SessionID // An empty identity would mean a vacancy.
		}
		return record, nil
	case <-c.elected:
		return record, nil // The elector takes a vacancy by Update.
	case <-c.ctx.Done():
		return record, context.Cause(c.ctx)
	case <-ctx.Done():
		return record, context.Cause(ctx)
	}
}

// join returns the campaign to wait for. To an elector that leads, it returns its record or its loss instead.
func (l *Lock) join(ctx context.Context) (_ *campaign, own resourcelock.LeaderElectionRecord, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() != nil {
		return nil, own, context.Cause(ctx)
	}
	if leadership := l.term.leadership.Load(); leadership != nil {
		err := leadership.Err()
		if err == nil {
			return nil, l.term.record, nil
		}
		// Only a renewal has so near a deadline. If it won a new leadership, the elector would not restart its work.
		if deadline, has := ctx.Deadline(); has && time.Until(deadline) <= l.term.patience() {
			return nil, own, err
		}
	}
	if l.campaign == nil || l.campaign.ctx.Err() != nil {
		l.campaign = l.startCampaign(ctx)
	}
	return l.campaign, own, nil
}

// Create is for the elector, which has no use for it: Get always finds a record.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return l.Update(ctx, record)
}

// Update is for the elector. It begins or renews a leadership, and resigns if the record names no holder. Only a
// resignation sends a request, because the client renews its session in the background.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if record.HolderIdentity == "" {
		if leadership := l.Leadership(); leadership != nil {
			return leadership.Resign(ctx)
		}
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.campaign; c != nil {
		return l.begin(c, record)
	}
	return l.term.renew(record)
}

// begin starts a term with what the campaign has won.
func (l *Lock) begin(c *campaign, record resourcelock.LeaderElectionRecord) error {
	select {
	case <-c.elected:
	default:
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
	if l.term.leadership.Load() != nil {
		l.term = newTerm()
	}
	l.term.begin(c.leadership, record)
	return nil
}

// RecordEvent does nothing, because the election has no object in Kubernetes.
func (l *Lock) RecordEvent(string) {}

// Identity names this candidate.
func (l *Lock) Identity() string { return l.identity }

// Describe names the election in the elector's log.
func (l *Lock) Describe() string { return "palisade/" + l.key }
