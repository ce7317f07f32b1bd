package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// How long a call waits for the cluster to respond, after the call's context or wait has ended.
const grace = 2 * time.Second

// A Job describes work that [Client.Once] runs once for each slot, no matter how many hosts start the job. A slot is
// one occurrence of the job, such as the backup for one day. Set either Slot, or both Schedule and Zone.
type Job struct {
	// Key is the name of the job.
	Key string
	// Slot is "day", "hour" or "week" for the current period in this host's time zone, or a name such as "v42".
	Slot string
	// Schedule is a cron expression, to use instead of Slot. The slot is the latest scheduled time that has passed when
	// [Client.Once] is called, allowing up to five minutes for a clock that is early.
	Schedule string
	// Zone is the time zone of Schedule, such as "Europe/Berlin".
	Zone string
	// Tries is the maximum number of attempts for a slot, counted across all hosts. The default is 2.
	Tries uint16
	// RetryAfter is the minimum delay between the end of one attempt and the start of the next. The default is no
	// delay.
	RetryAfter time.Duration
	// Wait is how long to wait while another caller runs the job or the cluster is unavailable, as in
	// [LockOptions.Wait]. The default is one hour. With a Schedule, the wait for the cluster also ends when the next
	// slot is due.
	Wait time.Duration
	// NoWait makes [Client.Once] return a [*BusyError] immediately if another caller is running the job. An outage
	// then ends the call after about 10 s.
	NoWait bool
	// MaxHold is the maximum duration of a run. After that time, the run's context ends with [ErrLost], and the client
	// then releases the job. The run uses an attempt, and is never recorded as a success. Zero means no limit.
	MaxHold time.Duration
	// FenceAt is the resource that checks the run's fence, as in [LockOptions.FenceAt]. A failed takeover uses no
	// attempt, even if Tries is 1.
	FenceAt FenceTarget
}

// A Run is one attempt to run a job's slot. [Client.Once] passes the Run to your function.
type Run struct {
	// Grant provides the fence and context of the job's lock, and its guarded writes.
	*Grant
	// Slot is the name of the slot, such as "2026-10-25" if [Job.Slot] is "day".
	Slot string
}

// Once calls work unless the job's slot has already succeeded, and reports whether it called work. If another caller is
// running the job, or the cluster is unavailable, Once first waits for up to [Job.Wait]. The slot stays that of the
// time of the call. The context that work receives ends when ctx ends, the job's lock is lost, or [Client.Close]
// gives its signal.
//
// Only a return of nil before ctx ends is a success, so [os.Exit] is not. A return of nil after ctx has ended counts as
// a return of ctx.Err(). If work returns an error, panics or ends its goroutine, Once records a failed attempt, and
// then returns the error or lets the panic continue. If ctx was canceled or Close has given its signal by then, the run
// is not a success. It counts as stopped and does not use an attempt, unless [Job.Tries] is 1.
//
// No run starts during a close. Once then returns [ErrClosed], but only at the signal or when ctx ends.
//
// Once can also return errors that match:
//   - [ErrBusy], if the wait ended while another caller was running the job.
//   - [ErrGivenUp], if the slot has used all its attempts, or the retry delay is longer than the remaining wait.
//   - [ErrLost], if the job's lock was lost. If ran is true, the result may not have been recorded, and the slot may
//     run again.
//   - [ErrUnavailable], if the cluster did not respond. After ctx has ended, Once waits at most 2 s for the result to
//     be recorded, and then returns this error. The client keeps trying to record the result in the background.
//
// The error is a [*Problem] if the slot is done under another schedule, or is so old that the cluster has forgotten it.
func (c *Client) Once(ctx context.Context, job Job, work func(context.Context, *Run) error) (ran bool, err error) {
	ran, err = c.once(ctx, job, work)
	if ran || c.closing.Err() == nil || !errors.Is(err, ErrClosed) {
		return ran, err
	}
	// The caller may be a block. If it skipped this job and ended before the signal, it would count as a success.
	select {
	case <-c.blocks.signal.Done():
		return false, err
	case <-ctx.Done():
		return false, errors.Join(err, context.Cause(ctx))
	}
}

func (c *Client) once(ctx context.Context, job Job, work func(context.Context, *Run) error) (ran bool, err error) {
	if err := cmp.Or(checkMaxHold(job.MaxHold), checkFenceAt(job.FenceAt)); err != nil {
		return false, err
	}
	// From before the grant, so that Close does not leave a run that has just been granted without a result.
	c.blocks.addPending(1)
	defer c.blocks.addPending(-1)
	trace := c.startWait(ctx, Claim{Key: job.Key, IsJob: true})
	grant, slot, err := c.awaitRun(ctx, job, trace)
	if c.endWait(ctx, trace, grant, err); grant == nil {
		return false, err
	}
	c.limitHolds(job.MaxHold, nil, grant)

	b, status := &block{hold: grant.Hold, isCallback: true, delaysSignal: true}, 1
	defer func() {
		isTold := status != 0 && (ctx.Err() == context.Canceled || c.blocks.signal.Err() != nil)
		stopped := !ran || (isTold && job.Tries != 1) // A job that has not begun uses no attempt.
		ended, unrecorded := time.Now(), c.record(ctx, grant, b, status, stopped)
		if grant.endTrace(ended, unrecorded); unrecorded != nil && !errors.Is(err, unrecorded) {
			err = errors.Join(err, unrecorded)
		}
	}()
	if !c.blocks.enter(b) {
		return false, ErrClosed
	}
	starting, _, cancel := within(ctx, c.closing)
	defer cancel()
	if err := cmp.Or(takeOver(starting, job.FenceAt, grant), context.Cause(c.closing)); err != nil {
		return false, err
	}
	ran = true
	err = grant.run(ctx, func(running context.Context) error {
		if err := work(running, &Run{grant, slot}); err != nil {
			return err
		}
		return ctx.Err() // Work that was told to stop may be only half done.
	})
	if err == nil {
		status = 0
	}
	return true, err
}

func (c *Client) awaitRun(ctx context.Context, job Job, trace *trace) (*Grant, string, error) {
	if err := c.checkFixtures(); err != nil {
		return nil, "", err
	}
	until := endOfWait(cmp.Or(job.Wait, time.Hour))
	ctx, _, cancel := within(ctx, c.closing)
	defer cancel()
	var asking context.Context
	var outage *outageWatch
	if job.NoWait {
		ctx, cancel = c.patient(ctx, false)
		asking = ctx
	} else {
		asking, cancel = untilGraceAfter(ctx, until)
		outage = &outageWatch{ps: c.proxies, key: job.Key}
	}
	defer cancel()
	slot, err := c.slotOf(asking, job, outage)
	if err != nil {
		return nil, "", err
	}
	w := wish{path: oncePath, key: job.Key, queues: !job.NoWait, until: until, stopping: c.closing, outage: outage}
	w.trace = trace
	grant, err := c.awaitTurn(ctx, job, slot, w)
	return grant, slot.name, err
}

func (c *Client) awaitTurn(ctx context.Context, job Job, slot slot, w wish) (*Grant, error) {
	// The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
	most := int(cmp.Or(job.Tries, 2))
	tries := most
	if job.RetryAfter > 0 {
		tries = 1
	}
	for {
		w.fields = &fields{Key: new(text(job.Key)), Slot: new(text(slot.name)), Tries: tries}
		if slot.zone != "" {
			w.fields.Schedule, w.fields.Zone = text(job.Schedule), text(slot.zone)
		}
		watched, done := w.outage.during(ctx, slot.next)
		grant, err := c.obtain(watched, w)
		done()
		var over *givenUp
		if !errors.As(err, &over) || over.last.Tries >= most {
			return grant, err
		}
		if rest := job.RetryAfter - time.Duration(over.last.AgoMs)*time.Millisecond; rest > 0 {
			if job.NoWait || rest > time.Until(w.end(ctx)) {
				return nil, err
			}
			if !sleep(ctx, rest) {
				return nil, context.Cause(ctx)
			}
		}
		tries = over.last.Tries + 1
	}
}

// givenUp is [ErrGivenUp] with the run behind it.
type givenUp struct {
	key  string
	last SlotRun
}

func (e *givenUp) Error() string {
	return fmt.Sprintf("%v on slot %q of job %q after attempt %d; "+
		"hint: to run the slot again, allow more attempts or wait for the retry delay",
		ErrGivenUp, unhinted(e.last.Slot), unhinted(e.key), e.last.Tries)
}

func (e *givenUp) Unwrap() error { return ErrGivenUp }

// record ends the block of a run when its result is recorded. It waits for that, but not much longer than ctx lasts.
func (c *Client) record(ctx context.Context, g *Grant, b *block, status int, stopped bool) error {
	if err := g.writeErr(); err != nil {
		g.giveUp()
		c.blocks.leave(b)
		return err
	}
	t := c.start(func() error { return g.finish(status, stopped) })
	defer func() {
		if isClosed(t.done) {
			c.blocks.leave(b)
			return
		}
		go func() {
			<-t.done
			c.blocks.leave(b)
		}()
	}()
	if err := c.proxies.await(ctx, t); ctx.Err() == nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), grace, errNoAnswer)
	defer cancel()
	return c.proxies.await(ctx, t)
}

// withdrawRun ends a claim for a job whose grant an outage or a close may have swallowed. A release alone would count
// that grant as an attempt. The cluster refuses the result if the claim holds nothing.
func (s *session) withdrawRun(ticket uint64) {
	content := &fields{Holds: ticket, Status: new(1), Stopped: new(true)}
	stop := s.newCall(request{path: finishPath, fields: content, ticket: s.tickets.Add(1)})
	s.abandoned.releaseAfterLapse(stop, s.newRelease(ticket))
	s.forget(ticket)
}

// finish records the result of a run, which also releases the job. It tries for as long as the session lives.
func (g *Grant) finish(status int, stopped bool) error {
	s := g.session
	g.check()
	g.endAll(ErrReleased)
	if err := g.writeErr(); !errors.Is(err, ErrReleased) {
		g.giveUp()
		return err
	}
	content := &fields{Holds: g.ticket, Status: &status, Stopped: &stopped}
	// The result of a job outlasts a change of the token. A token that stays wrong ends the session.
	err := g.write(s.ctx, request{path: finishPath, fields: content, outlastsToken: true})
	finished := refused(err, "ticket_finished")
	// Nothing but an earlier try of this write can have released the grant.
	if err == nil || (finished != nil && finished.Outcome == "released") {
		s.forget(g.ticket)
		return nil
	}
	g.giveUp()
	if finished != nil {
		return fmt.Errorf("%w: the run ended before its result was recorded (%s)", ErrLost, finished.Outcome)
	}
	return err
}
