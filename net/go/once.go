package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Job names a piece of work that runs once, however many hosts ask.
type Job struct {
	Key string
	// Slot is "day", "hour" or "week" of this host's calendar, or any name such as "v42".
	Slot string
	// Tries is how often all hosts together may begin the slot. The default is 2.
	Tries uint16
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
// ctx and with the job's lock. An error or a panic of work is recorded as a failed try, and passed on.
//
// The error matches [ErrGivenUp] if the slot has had its tries. With true and [ErrLost], the result may not be on
// record, and the slot may run again.
func (c *Client) Once(ctx context.Context, job Job, work func(context.Context, *Run) error) (ran bool, err error) {
	slot, err := resolveSlot(job.Slot, time.Now())
	if err != nil {
		return false, err
	}
	grant, err := c.awaitTurn(ctx, job, slot)
	if grant == nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(ErrReleased)
	check := func() {
		if err := grant.Err(); err != nil {
			cancel(err)
		}
	}
	defer context.AfterFunc(grant.ctx, check)()

	status := 1
	defer func() {
		if unrecorded := grant.finish(status); unrecorded != nil && !errors.Is(err, unrecorded) {
			err = errors.Join(err, unrecorded)
		}
	}()
	if err = work(leaseContext{ctx, check}, &Run{grant, slot}); err == nil {
		status = 0
	}
	return true, err
}

func (c *Client) awaitTurn(ctx context.Context, job Job, slot string) (*Grant, error) {
	if !job.NoWait {
		// The wait is for the job. A cluster that is away is an error much sooner.
		if _, err := c.session(ctx); err != nil {
			return nil, err
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(job.Wait, time.Hour))
		defer cancel()
	}
	request := fields{"slot": slot, "tries": cmp.Or(job.Tries, 2)}
	return c.obtain(ctx, wish{path: "/v1/jobs/once", key: job.Key, request: request, queues: !job.NoWait})
}

// finish records the result of a run, which also releases the job. It tries for as long as the session lives.
func (g *Grant) finish(status int) error {
	s := g.session
	s.remaining()
	g.end(ErrReleased)
	if err := g.Err(); !errors.Is(err, ErrReleased) {
		return err
	}
	err := g.write(s.ctx, "/v1/jobs/finish", fields{"holds": g.ticket, "status": status})
	finished := refused(err, "ticket_finished")
	// Nothing but an earlier try of this write can have released the grant.
	if err == nil || (finished != nil && finished.Outcome == "released") {
		s.forget(g.ticket)
		return nil
	}
	g.giveUp()
	if finished != nil {
		return fmt.Errorf("%w: the run had ended before its result came: %s", ErrLost, finished.Outcome)
	}
	return err
}

// Words that look like a period. As names they would run the job once and never again.
var nearMisses = strings.Fields(`second sec minute min minutely hour hourly hr h day daily d date today yesterday now
	night nightly midnight weekday week weekly w month monthly quarter quarterly year yearly annually`)

// resolveSlot names a slot as `palisade once` does.
func resolveSlot(given string, now time.Time) (string, error) {
	const never = "palisade: the slot %q would run the job once and never again: "
	switch {
	case given == "day":
		return now.Format(time.DateOnly), nil
	case given == "hour":
		// With its offset, because an hour repeats at the end of summer time.
		return now.Format("2006-01-02T15-0700"), nil
	case given == "week":
		year, week := now.ISOWeek()
		return fmt.Sprintf("%d-W%02d", year, week), nil
	case strings.TrimSpace(given) == "":
		return "", errors.New("palisade: the slot is empty: give day, hour, week or a name")
	case strings.ContainsAny(given, "%$`"):
		return "", fmt.Errorf(never+"nothing has expanded it. Use day, hour or week, or format the name first", given)
	case looksLikeAPeriod(given):
		return "", fmt.Errorf(never+"the periods are day, hour and week. "+
			`For others, give a name that changes, such as time.Now().Format("2006-01")`, given)
	}
	return given, nil
}

// looksLikeAPeriod also finds Day, @daily, days and 24h.
func looksLikeAPeriod(given string) bool {
	lower := strings.ToLower(strings.TrimSpace(given))
	unit := strings.TrimLeft(lower, "0123456789")
	isCount := len(lower)-len(unit) <= 2 // More digits are a date or a commit's hash.
	word := strings.TrimSuffix(strings.TrimLeft(unit, "@ "), "s")
	return isCount && (unit == "m" || slices.Contains(nearMisses, word))
}
