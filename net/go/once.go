package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// How long a call waits for the cluster to hear that its work is over, after its context has ended.
const grace = 2 * time.Second

// A Job names a piece of work that runs once, however many hosts ask.
type Job struct {
	Key string
	// Slot is "day", "hour" or "week" of this host's calendar, or any name such as "v42".
	Slot string
	// Schedule is a line of cron, in the place of Slot. The slot is its instant that is nearest to now.
	Schedule string
	// Zone is the time zone of Schedule, such as "Europe/Berlin".
	Zone string
	// Tries is how often all hosts together may begin the slot. The default is 2.
	Tries uint16
	// RetryAfter is how long after the end of a try the next may begin. The default is at once.
	RetryAfter time.Duration
	// Wait is how long to wait while the job runs elsewhere. The default is an hour.
	Wait time.Duration
	// NoWait returns a [*BusyError] at once if the job runs elsewhere.
	NoWait bool
}

// A Run is the right to run a slot.
type Run struct {
	*Grant
	// Slot is the slot's name, such as 2026-10-25 for "day".
	Slot string
}

// Once calls work unless a success of the slot is on record, and tells whether it did. The context of work ends with
// ctx and with the job's lock. An error or a panic of work is recorded as a failed try, and passed on. If
// ctx was cancelled, the run was stopped, which is no try.
//
// The error matches [ErrGivenUp] if the slot has had its tries. With true and [ErrLost], the result may not be on
// record, and the slot may run again. After ctx has ended, Once waits at most 2 s for the result to be recorded. Then
// it returns [ErrUnavailable], and the client goes on trying in the background.
func (c *Client) Once(ctx context.Context, job Job, work func(context.Context, *Run) error) (ran bool, err error) {
	grant, slot, err := c.awaitRun(ctx, job)
	if grant == nil {
		return false, err
	}
	callers := ctx
	ctx, cancel := grant.under(ctx)
	defer cancel()

	status := 1
	defer func() {
		stopped := callers.Err() == context.Canceled && job.Tries != 1
		if unrecorded := c.record(callers, grant, status, stopped); unrecorded != nil && !errors.Is(err, unrecorded) {
			err = errors.Join(err, unrecorded)
		}
	}()
	if err = work(ctx, &Run{grant, slot}); err == nil {
		status = 0
	}
	return true, err
}

func (c *Client) awaitRun(ctx context.Context, job Job) (*Grant, string, error) {
	// The wait is for the job. A cluster that has never answered is an error much sooner.
	ctx, cancel := c.patient(ctx, !job.NoWait)
	defer cancel()
	if !job.NoWait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(job.Wait, time.Hour))
		defer cancel()
	}
	slot, err := c.slotOf(ctx, job)
	if err != nil {
		return nil, "", err
	}
	grant, err := c.awaitTurn(ctx, job, slot)
	return grant, slot, err
}

func (c *Client) awaitTurn(ctx context.Context, job Job, slot string) (*Grant, error) {
	// The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
	most := int(cmp.Or(job.Tries, 2))
	tries := most
	if job.RetryAfter > 0 {
		tries = 1
	}
	for {
		content := fields{}.with("slot", slot).with("tries", tries)
		grant, err := c.obtain(ctx, wish{path: oncePath, key: job.Key, fields: content, queues: !job.NoWait})
		var over *givenUp
		if !errors.As(err, &over) || over.last.Tries >= most {
			return grant, err
		}
		if rest := job.RetryAfter - time.Duration(over.last.AgoMs)*time.Millisecond; rest > 0 {
			if deadline, _ := ctx.Deadline(); job.NoWait || rest > time.Until(deadline) {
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
	last lastRun
}

type lastRun struct {
	SlotRun
	AgoMs int64 `json:"ago_ms"`
}

func (e *givenUp) Error() string {
	return fmt.Sprintf("%v on slot %q of job %q after attempt %d; "+
		"hint: to run the slot again, allow more attempts or wait for the retry delay",
		ErrGivenUp, e.last.Slot, e.key, e.last.Tries)
}

func (e *givenUp) Unwrap() error { return ErrGivenUp }

// record waits for the result of a run to be recorded, but not for much longer than ctx lasts.
func (c *Client) record(ctx context.Context, g *Grant, status int, stopped bool) error {
	c.mu.Lock()
	var t *task
	t = c.start(func() error {
		defer func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.results, t)
		}()
		return g.finish(status, stopped)
	})
	c.results[t] = true
	c.mu.Unlock()
	if err := c.proxies.await(ctx, t); ctx.Err() == nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), grace, errNoAnswer)
	defer cancel()
	return c.proxies.await(ctx, t)
}

// finish records the result of a run, which also releases the job. It tries for as long as the session lives.
func (g *Grant) finish(status int, stopped bool) error {
	s := g.session
	s.remaining()
	g.end(ErrReleased)
	if err := g.Err(); !errors.Is(err, ErrReleased) {
		return err
	}
	content := fields{}.with("holds", g.ticket).with("status", status).with("stopped", stopped)
	// The result of a job outlasts a change of the token. A token that stays wrong ends the session.
	err := g.write(s.ctx, request{path: "/v1/jobs/finish", fields: content, outlastsToken: true})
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
