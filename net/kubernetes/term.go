package palisadelock

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"palisade.invalid/palisade"
)

// A term is one leadership, as the elector uses it. Contexts can be tied to it before it begins.
type term struct {
	leadership atomic.Pointer[palisade.Leadership] // Nil until the term begins.
	failure    atomic.Pointer[error]               // Why the latest renewal failed, if it did.
	loss       atomic.Pointer[error]               // Set before a resignation that the program has not asked for.
	ended      context.Context
	end        context.CancelFunc

	// Under the lock's mutex.
	record    resourcelock.LeaderElectionRecord
	renewal   context.Context // The elector's context in the latest renewal of a Lease.
	abandoned *time.Timer     // Resigns for an elector that has stopped, whose session the client would go on renewing.
	canceled  *atomic.Bool    // If the elector runs under a context of this term: whether the program has canceled it.
}

func newTerm() *term {
	t := &term{}
	t.ended, t.end = context.WithCancel(context.Background())
	return t
}

func (t *term) begin(ctx context.Context, leadership *palisade.Leadership, record resourcelock.LeaderElectionRecord) {
	t.remember(ctx, record)
	t.leadership.Store(leadership)
	t.abandoned = time.AfterFunc(t.patience(), func() { t.lose(errors.New("the LeaseDuration has passed")) })
	context.AfterFunc(leadership.Context(), t.end)
}

func (t *term) renew(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	leadership := t.leadership.Load()
	if leadership == nil {
		return errors.New("palisadelock: this candidate has not campaigned yet; hint: call Get first")
	}
	if err := outlasts(leadership, record); err != nil {
		t.failure.Store(&err)
		return err
	}
	t.failure.Store(nil)
	t.remember(ctx, record)
	t.abandoned.Reset(t.patience())
	return nil
}

func (t *term) remember(elector context.Context, record resourcelock.LeaderElectionRecord) {
	t.record = record
	t.canceled, _ = elector.Value(t).(*atomic.Bool)
}

// release serves ReleaseOnCancel, which the elector also applies when it gives up on renewing.
func (t *term) release(ctx context.Context) error {
	if failure := t.failure.Load(); failure != nil {
		t.lose(*failure) // Waiting for a cluster that is down would keep the program from exiting.
		return t.err()
	}
	if leadership := t.leadership.Load(); leadership != nil {
		return leadership.Resign(ctx)
	}
	return nil
}

// lose resigns for an elector that has not renewed the leadership.
func (t *term) lose(why error) {
	leadership := t.leadership.Load()
	if err := leadership.Err(); errors.Is(err, palisade.ErrClosed) {
		resign(leadership) // A client that is closing frees the election only after the resignation.
	} else if err == nil {
		loss := fmt.Errorf("%w: the elector did not renew %q (%v)", palisade.ErrLost, leadership.Key, why)
		t.loss.Store(&loss)
		resign(leadership)
	}
}

// err is nil until the term has ended.
func (t *term) err() error {
	leadership := t.leadership.Load()
	if leadership == nil {
		return nil
	}
	err := leadership.Err()
	if loss := t.loss.Load(); err != nil && loss != nil {
		return fmt.Errorf("%w; %w", *loss, err)
	}
	return err
}

// leads tells whether the term is running. If it is not, the elector may campaign unless there is an error.
func (t *term) leads(elector context.Context) (bool, error) {
	if elector.Err() != nil || t.leadership.Load() == nil {
		return false, context.Cause(elector)
	}
	err := t.err()
	// If a renewal won a new leadership, the elector would not restart its work.
	if t.isRenewalOrRelease(elector) {
		return err == nil, err
	}
	return err == nil, nil
}

// isRenewalOrRelease tells these calls from a campaign by their deadline, which is the elector's RenewDeadline.
func (t *term) isRenewalOrRelease(elector context.Context) bool {
	deadline, has := elector.Deadline()
	return has && time.Until(deadline) <= t.patience()
}

// isGivingUp tells whether a call begins the release that follows a failed renewal of a Lease.
func (t *term) isGivingUp(elector context.Context) bool {
	hasFailed := t.failure.Load() != nil && t.renewal != nil && t.renewal.Err() != nil
	return hasFailed && t.err() == nil && elector.Err() == nil && t.isRenewalOrRelease(elector)
}

// isFinished tells whether the term has ended, and the program has no further use for it.
func (t *term) isFinished() bool {
	return t.canceled != nil && t.canceled.Load() && t.err() != nil
}

// patience is at least the elector's LeaseDuration, which a record rounds down to seconds.
func (t *term) patience() time.Duration {
	return time.Duration(t.record.LeaseDurationSeconds+1) * time.Second
}

// outlasts checks what a successful Update promises the elector: that nobody else leads for its LeaseDuration.
func outlasts(leadership *palisade.Leadership, record resourcelock.LeaderElectionRecord) error {
	left, promised := leadership.Remaining(), time.Duration(record.LeaseDurationSeconds)*time.Second
	if err := leadership.Err(); err != nil || left >= promised {
		return err
	}
	return fmt.Errorf("palisadelock: the lease of %q has %v left, which is less than the LeaseDuration of %v; "+
		"hint: check that the cluster is reachable, and that the client's TTL is at least twice the LeaseDuration",
		leadership.Key, left.Round(time.Millisecond), promised)
}

func (t *term) context(parent context.Context) (context.Context, context.CancelFunc) {
	canceled := new(atomic.Bool)
	ctx, cancel := context.WithCancelCause(context.WithValue(parent, t, canceled))
	check := func() {
		if err := t.err(); err != nil {
			cancel(err)
		}
	}
	stop := context.AfterFunc(t.ended, check)
	return checkedContext{ctx, check}, func() {
		canceled.Store(true)
		stop()
		cancel(nil)
	}
}

// A checkedContext reads the clock at each question. After a pause of the process, a timer may fire too late.
type checkedContext struct {
	context.Context
	check func()
}

func (c checkedContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c checkedContext) Err() error {
	c.check()
	return c.Context.Err()
}
