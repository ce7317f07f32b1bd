package palisade

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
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
		name, err := resolveSlot(job.Slot, called)
		return slot{name: name, next: never}, err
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

// What programs print for a value that is missing.
var nothing = []string{"null", "undefined", "None", "nil", "<nil>", "<no value>"}

var (
	unfilled      = regexp.MustCompile(`\{\{|#\{|\{date\}|YYYY`)
	otherSchedule = regexp.MustCompile(`^(@every|rate\(|cron\()|\*-\*`)
)

// Words that look like a period. As names they would run the job once and never again.
var nearMisses = strings.Fields(`second sec minute min minutely hour hourly hr h day daily d date today yesterday now
	night nightly midnight weekday week weekly w month monthly quarter quarterly year yearly annually`)

// resolveSlot names a slot as `palisade once` does.
func resolveSlot(given string, now time.Time) (string, error) {
	const constant = "palisade: invalid slot %q: the name never changes, so the job would run only once; hint: "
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
		return "", errors.New("palisade: the slot is empty; hint: use day, hour, week or a name")
	case strings.ContainsAny(given, "%$`"), unfilled.MatchString(given),
		slices.Contains(nothing, strings.TrimSpace(given)):
		return "", fmt.Errorf(constant+"fill in the placeholder in the name, or use day, hour or week", unhinted(given))
	case otherSchedule.MatchString(given), strings.Contains(given, "*") && len(strings.Fields(given)) >= 5:
		return "", fmt.Errorf(constant+"pass a schedule as Schedule, with Zone", unhinted(given))
	case looksLikeAPeriod(given):
		return "", fmt.Errorf(constant+"use day, hour or week, or a name that changes, "+
			`such as time.Now().Format("2006-01")`, unhinted(given))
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
