package palisade

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const keyBytesMax = 512

// A slot is the occurrence of a job that a call is for.
type slot struct {
	name string
	zone string        // If set: the zone that has named the slot, which the claim sends with the schedule.
	next time.Duration // When the next slot is due, on the client's clock.
}

type slotAnswer struct {
	Slot     string  `json:"slot"`
	Zone     string  `json:"zone"`
	NextInMs *uint64 `json:"next_in_ms"`
	Notice   string  `json:"notice"`
}

func (c *Client) slotOf(ctx context.Context, job Job, outage *outageWatch) (slot, error) {
	called, began := time.Now(), c.proxies.now()
	if job.Schedule == "" && job.Zone == "" {
		if err := checkZone(job.Slot, os.Getenv("TZ"), time.Local.String()); err != nil {
			return slot{}, err
		}
		return slot{name: resolveSlot(job.Slot, called), next: never}, nil
	}
	if job.Slot != "" || job.Schedule == "" || job.Zone == "" {
		return slot{}, errors.New("palisade: a job needs either Slot, or Schedule with a Zone such as Europe/Berlin or UTC")
	}
	content := &fields{Schedule: text(job.Schedule), Zone: text(job.Zone), Time: called.Unix()}
	ctx, done := outage.during(ctx, never)
	defer done()
	in, err := c.laneOf(ctx, job.Key, c.slotLanes, 1)
	if err != nil {
		return slot{}, err
	}
	r := request{path: "/v1/jobs/slot", fields: content, job: jobHeader(job.Key), isHasty: true}
	answer, err := askFor[slotAnswer](ctx, c.proxies, in, r)
	if err != nil {
		return slot{}, err
	}
	found := slot{name: answer.Slot, zone: answer.Zone, next: never}
	if ms := answer.NextInMs; ms != nil && *ms < uint64(foreverHold.Milliseconds()) {
		found.next = began + time.Duration(*ms)*time.Millisecond
	}
	if c.proxies.now() >= found.next {
		return slot{}, fmt.Errorf("%w: slot %q of job %q was not run, because the cluster did not respond "+
			"until the next slot was due", ErrUnavailable, unhinted(found.name), unhinted(job.Key))
	}
	if answer.Notice != "" {
		// Not in the background, because the program may exit next.
		c.proxies.output().WarnContext(ctx, "palisade: "+answer.Notice, "key", job.Key)
	}
	return found, nil
}

// jobHeader is the header value that has the proxy store a job's schedule. It is empty if no job can have such a key.
func jobHeader(key string) string {
	if len(key) > keyBytesMax || !utf8.ValidString(key) {
		return ""
	}
	return url.PathEscape(key)
}

// checkZone refuses a period if Go has taken UTC for a zone that it cannot load: this host would have slots of its own.
func checkZone(slot, wanted, loaded string) error {
	meansUTC := []string{"", "UTC", "UTC0", "GMT", "GMT0", "Etc/UTC", "Etc/GMT", "/etc/localtime"}
	isPeriod := slot == "day" || slot == "hour" || slot == "week"
	if !isPeriod || loaded != "UTC" || slices.Contains(meansUTC, strings.TrimPrefix(wanted, ":")) {
		return nil
	}
	return fmt.Errorf("palisade: cannot load the time zone TZ=%s; "+
		"hint: use a name such as Europe/Berlin or UTC, and install the tzdata package or import time/tzdata",
		unhinted(wanted))
}

// resolveSlot names a period as `palisade once` does. The proxy checks any other name.
func resolveSlot(given string, now time.Time) string {
	switch given {
	case "day":
		return now.Format(time.DateOnly)
	case "hour":
		// With its offset, because an hour repeats at the end of summer time.
		return now.Format("2006-01-02T15-0700")
	case "week":
		year, week := now.ISOWeek()
		return fmt.Sprintf("%d-W%02d", year, week)
	}
	return given
}
