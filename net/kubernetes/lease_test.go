package palisadelock

import (
	"context"
	"errors"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"palisade.invalid/palisade"
)

var errConflict = errors.New("another replica has written the Lease")

// A fakeLease rejects reads and writes while err is set.
type fakeLease struct {
	resourcelock.Interface
	holder string
	err    error
}

func (f *fakeLease) Describe() string { return "fake" }

func (f *fakeLease) RecordEvent(string) {}

func (f *fakeLease) Get(context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	record := heldBy(f.holder)
	return &record, []byte(f.holder), f.err
}

func (f *fakeLease) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	return f.Update(ctx, record)
}

func (f *fakeLease) Update(_ context.Context, record resourcelock.LeaderElectionRecord) error {
	if f.err == nil {
		f.holder = record.HolderIdentity
	}
	return f.err
}

func TestWithALeaseACandidateHoldsBothOrNeither(t *testing.T) {
	cluster := start(t)
	lock, lease := newLock(t, cluster, "a"), &fakeLease{err: errConflict}
	both := lock.WithLease(lease)
	if err := both.Update(background, heldBy("a")); err != errConflict || lock.Leadership() != nil {
		t.Fatal("without the Lease:", err)
	}
	other, err := cluster.Client.Campaign(background, key, "other")
	check(t, err)
	lease.err = nil
	if err := both.Create(background, heldBy("a")); !errors.Is(err, palisade.ErrBusy) || lease.holder != "" {
		t.Fatal("without the election:", err, lease.holder)
	}
	check(t, other.Resign(background))
	for _, holder := range []string{"a", "a", ""} {
		check(t, both.Update(background, heldBy(holder)))
		isLocked, err := cluster.Client.IsLocked(background, key)
		if check(t, err); lease.holder != holder || isLocked != (holder != "") {
			t.Fatalf("want %q, but the Lease has %q, and the election is held: %v", holder, lease.holder, isLocked)
		}
	}
}

func TestWithALeaseARenewalNeedsBoth(t *testing.T) {
	cluster := start(t)
	lock, lease := newLock(t, cluster, "a"), &fakeLease{}
	both := lock.WithLease(lease)
	check(t, both.Update(background, heldBy("a")))
	leading, cancel := lock.Context(background)
	defer cancel()
	renewal, cancel := context.WithTimeout(background, 100*time.Second)
	defer cancel()

	lease.err = errConflict
	if err := both.Update(renewal, heldBy("a")); err != errConflict {
		t.Fatal("without the Lease:", err)
	}
	lease.err = nil
	if _, _, err := both.Get(renewal); err != nil || leading.Err() != nil {
		t.Fatal("the renewal cannot be retried:", err, leading.Err())
	}
	if both.Update(background, heldBy("")) == nil || lease.holder != "a" {
		t.Fatal("the Lease is freed while the work may still run")
	}
	isLost(t, leading)
	if err := both.Update(renewal, heldBy("a")); !errors.Is(err, palisade.ErrLost) {
		t.Fatal("without the election:", err)
	}
}

// A vanishingLease becomes unreachable as soon as the elector reports that it leads.
type vanishingLease struct{ fakeLease }

func (v *vanishingLease) RecordEvent(string) { v.err = errors.New("the API server is down") }

func TestAnElectorThatGivesUpOnAnUnreachableLeaseHasLost(t *testing.T) {
	lock, config := newLock(t, start(t), "a"), patient
	config.Lock, config.ReleaseOnCancel, config.RenewDeadline = lock.WithLease(&vanishingLease{}), true, time.Second
	config.RetryPeriod = hasty.RetryPeriod
	config.Callbacks.OnStartedLeading, config.Callbacks.OnStoppedLeading = func(context.Context) {}, func() {}
	leading, cancel := lock.Context(background)
	defer cancel()
	leaderelection.RunOrDie(background, config)
	isLost(t, leading)
}
