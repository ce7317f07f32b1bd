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
	ended      context.Context
	end        context.CancelFunc

	// Under the lock's mutex.
	record    resourcelock.LeaderElectionRecord
	abandoned *time.Timer // Resigns for an elector that has stopped, whose session the client would go on renewing.
}

func newTerm() *term {
	t := &term{}
	t.ended, t.end = context.WithCancel(context.Background())
	return t
}

func (t *term) begin(leadership *palisade.Leadership, record resourcelock.LeaderElectionRecord) {
	t.record = record
	t.abandoned = time.AfterFunc(t.patience(), func() { resign(leadership) })
	t.leadership.Store(leadership)
	context.AfterFunc(leadership.Context(), t.end)
}

func (t *term) renew(record resourcelock.LeaderElectionRecord) error {
	leadership := t.leadership.Load()
	if leadership == nil {
		return errors.New("palisadelock: this candidate has not campaigned yet; hint: call Get first")
	}
	if err := outlasts(leadership, record); err != nil {
		return err
	}
	t.record = record
	t.abandoned.Reset(t.patience())
	return nil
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
	ctx, cancel := context.WithCancelCause(parent)
	check := func() {
		if leadership := t.leadership.Load(); leadership != nil && leadership.Err() != nil {
			cancel(leadership.Err())
		}
	}
	stop := context.AfterFunc(t.ended, check)
	return checkedContext{ctx, check}, func() {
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

// Value is how older releases of [context.Cause] ask.
func (c checkedContext) Value(key any) any {
	c.check()
	return c.Context.Value(key)
}
