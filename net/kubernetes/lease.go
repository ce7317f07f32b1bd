package palisadelock

import (
	"context"
	"errors"
	"fmt"

	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

// WithLease returns a resource lock that leads only while it holds both this election and a Kubernetes Lease. Pass the
// result to the elector while you switch between the two by rolling updates. The candidate can run beside replicas that
// use only the Lease, or beside replicas that use only Palisade. Those two kinds must never run at the same time.
//
// The candidate polls once per RetryPeriod, and writes [Lock.Identity] to the Lease. [Lock.Context] and
// [Lock.Leadership] work as usual.
func (l *Lock) WithLease(lease resourcelock.Interface) resourcelock.Interface {
	return withLease{lease, l}
}

// withLease shows the Lease to the elector, which decides when the Lease has expired. Each write also needs Palisade.
type withLease struct {
	resourcelock.Interface
	lock *Lock
}

func (w withLease) Identity() string { return w.lock.identity }

func (w withLease) Describe() string { return w.Interface.Describe() + " and " + w.lock.Describe() }

func (w withLease) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	w.lock.mu.Lock()
	t := w.lock.term
	isGivingUp := t.isGivingUp(ctx)
	w.lock.mu.Unlock()
	// Newer electors read the Lease before a release, and skip the release if the read fails. The work would then still
	// run when the Lease expires.
	if isGivingUp {
		if err := t.release(ctx); err != nil {
			return nil, nil, err
		}
	}
	return w.Interface.Get(ctx)
}

func (w withLease) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return w.hold(ctx, record, func() error { return w.Interface.Create(ctx, record) })
}

func (w withLease) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	write := func() error { return w.Interface.Update(ctx, record) }
	if record.HolderIdentity != "" {
		return w.hold(ctx, record, write)
	}
	// After a loss the work may still run, so the Lease is left to expire.
	if err := w.lock.latest().release(ctx); err != nil {
		return err
	}
	return write()
}

func (w withLease) hold(ctx context.Context, record resourcelock.LeaderElectionRecord, write func() error) error {
	l := w.lock
	l.mu.Lock()
	t := l.term
	leads, err := t.leads(ctx)
	l.mu.Unlock()
	if err != nil {
		return err
	}
	if !leads {
		return w.acquire(ctx, record, write)
	}
	if err = outlasts(t.leadership.Load(), record); err == nil {
		err = write()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t.renewal = ctx
	if err == nil {
		return t.renew(ctx, record)
	}
	if !errors.Is(ctx.Err(), context.Canceled) { // An elector that is told to stop has not failed.
		t.failure.Store(&err)
	}
	return err
}

// acquire gets both or neither, so that a standby never blocks a replica that needs only one.
func (w withLease) acquire(ctx context.Context, record resourcelock.LeaderElectionRecord, write func() error) error {
	l := w.lock
	leadership, err := l.client.TryCampaign(ctx, l.key, l.identity)
	if err != nil {
		return fmt.Errorf("palisadelock: the Lease is free, but this candidate cannot lead in Palisade (%w)", err)
	}
	if err = outlasts(leadership, record); err == nil {
		err = write()
	}
	if err == nil {
		err = outlasts(leadership, record) // The write can take any time.
	}
	if err != nil {
		resign(leadership)
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.beginTerm(ctx, leadership, record)
	return nil
}
