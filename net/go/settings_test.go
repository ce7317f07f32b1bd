package palisade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestURLsAreTakenAsPeopleTypeThem(t *testing.T) {
	for typed, want := range map[string]string{
		" ":                                 "[http://127.0.0.1:7701 http://127.0.0.1:7702 http://127.0.0.1:7703]",
		"a:1":                               "[http://a:1]",
		" http://a:1/ , HTTPS://b:2//,\r\n": "[http://a:1 https://b:2]",
		"\ufeff[::1]:7701":                  "[http://[::1]:7701]",
		"https://locks.example":             "[https://locks.example]",
		"a:1/prod/,https://b/e%2Fu":         "[http://a:1/prod https://b/e%2Fu]",
		"unix:/run/a b%.sock,unix:///p/":    "[unix:/run/a b%.sock unix:/p]",
	} {
		if got, err := parseAddresses(typed); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: %v, %v", typed, got, err)
		}
	}
	for _, typed := range []string{
		",", "unix:", "ftp://a", "http://", "a:b", "a:70000", "a:1 b:2", "a:1;b:2", "::1:7701",
		"http://a?x", "/run/p.sock", "http://me:hush@a",
	} {
		_, err := parseAddresses(typed)
		if err == nil || !strings.Contains(err.Error(), "http://") || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", typed, err)
		}
	}
}

func TestAWrongConfigurationIsRefusedBeforeAnythingIsSent(t *testing.T) {
	clearEnvironment(t)
	missing, empty := filepath.Join(t.TempDir(), "missing"), writeFile(t, "\n")
	for want, config := range map[string]Config{
		"30 * time.Second":     {TTL: 30},
		"and 1 h":              {TTL: 2 * time.Hour},
		"invalid cluster ID":   {ClusterID: "prod"},
		"unix:/PATH":           {Tied: true},
		"unencrypted":          {URL: "localhost:1,locks.invalid:1", Token: "t"},
		"one word":             {Token: "a\r\nb: c"},
		"read the token":       {TokenFile: missing},
		"token file " + empty:  {TokenFile: empty},
		"read the CA file":     {Authorities: missing},
		"no valid certificate": {Authorities: empty},
	} {
		if _, err := New(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", config, err)
		}
	}
	_, err := New(Config{URL: "localhost:1,127.0.0.2:1,[::1]:1,unix:/p,https://locks.invalid", Token: "t"})
	check(t, err)
}

func TestEndpointsWithoutAURLAreRefused(t *testing.T) {
	clearEnvironment(t)
	t.Setenv("PALISADE_URL", " ")
	t.Setenv("PALISADE_ENDPOINTS", " ")
	_, err := newProxies(Config{})
	check(t, err)
	for _, nodes := range strings.Fields("a.invalid:7400 127.0.0.1:7401 localhost:1,[::1]:2 ?") {
		t.Setenv("PALISADE_ENDPOINTS", nodes)
		_, err := New(Config{})
		says(t, err, "PALISADE_ENDPOINTS is set, but this library needs PALISADE_URL; hint: set PALISADE_URL")
		_, err = newProxies(Config{URL: "localhost:1"})
		check(t, err)
	}
}

func TestTheTokenFollowsItsFile(t *testing.T) {
	file := writeFile(t, "\ufefffirst\r\n")
	token, err := newToken(Config{TokenFile: file})
	check(t, err)
	equal(t, token.get(), "first")
	check(t, os.WriteFile(file, nil, 0o600))
	equal(t, token.get(), "first")
	check(t, os.WriteFile(file, []byte("second\n"), 0o600))
	equal(t, token.get(), "second")
}

func TestAFileThatIsNotUTF8IsRefusedWithTheCause(t *testing.T) {
	for _, saved := range []string{"\xff\xfet\x00", "\xfe\xff\x00t", "t\x00", "\xe9"} {
		file := writeFile(t, saved)
		want := file + ": the file is not UTF-8 text; hint: save the file as UTF-8"
		_, err := newToken(Config{TokenFile: file})
		says(t, err, want)
		_, err = newAuthorities(Config{Authorities: file})
		says(t, err, want)
	}
}

func TestSlotsAreThoseOfTheCommandLine(t *testing.T) {
	summer, winter := time.FixedZone("", 2*3600), time.FixedZone("", 3600)
	const newYear, endOfSummer = 1_798_758_000, 1_792_890_000
	for _, c := range []struct {
		given string
		at    time.Time
		want  string
	}{
		{"day", time.Unix(newYear-1, 0).In(winter), "2026-12-31"},
		{"day", time.Unix(newYear, 0).In(winter), "2027-01-01"},
		{"week", time.Unix(newYear, 0).In(winter), "2026-W53"},
		{"week", time.Unix(newYear+3*86_400, 0).In(winter), "2027-W01"},
		{"hour", time.Unix(endOfSummer-1, 0).In(summer), "2026-10-25T02+0200"},
		{"hour", time.Unix(endOfSummer, 0).In(winter), "2026-10-25T02+0100"},
		{"hour", time.Unix(endOfSummer, 0).UTC(), "2026-10-25T01+0000"},
	} {
		equal(t, resolveSlot(c.given, c.at), c.want)
	}
}

func TestTheProxyRefusesASlotThatWouldNeverChange(t *testing.T) {
	client, key := cluster(t)
	for _, slot := range []string{"", " ", "daily", "Day", "0 2 * * *", "{{ds}}", "<no value>"} {
		_, err := client.Once(background, Job{Key: key, Slot: slot}, func(context.Context, *Run) error { return nil })
		if problem, _ := errors.AsType[*Problem](err); problem == nil || problem.Field != "slot" {
			t.Errorf("%q: %v", slot, err)
		}
	}
}

func TestAZoneThatCannotBeLoadedIsNotTakenForUTC(t *testing.T) {
	equal(t, checkZone("day", "Europe/Berln", "UTC") != nil, true)
	check(t, checkZone("v42", "Europe/Berln", "UTC"))
	check(t, checkZone("day", "Europe/Berlin", "Europe/Berlin"))
	check(t, checkZone("day", ":Etc/UTC", "UTC"))
}

func TestTheSteppedClockCountsASuspendAndNeverGoesBack(t *testing.T) {
	var clock steppedClock
	equal(t, clock.read(time.Second, time.Second+time.Microsecond), time.Second)
	equal(t, clock.read(2*time.Second, -time.Hour), 2*time.Second)
	equal(t, clock.read(3*time.Second, -time.Hour+61*time.Second), 63*time.Second)
}

func TestTheCachedClockAsksTheSlowClockWheneverASuspendCouldHaveHappened(t *testing.T) {
	const soon = cacheTime / 4
	for _, test := range []struct{ monotonic, wall, slept time.Duration }{
		{soon, soon, 0},
		{soon, soon + time.Minute, time.Minute},
		{soon, soon - time.Hour, time.Minute},
		{cacheTime, soon, time.Minute},
		{-soon, soon, time.Minute},
	} {
		slow, readings := time.Hour, 0
		clock := cachedClock{slow: func() time.Duration { readings++; return slow }}
		equal(t, clock.read(time.Second, time.Second), slow)
		slow += test.monotonic + test.slept
		equal(t, clock.read(time.Second+test.monotonic, time.Second+test.wall), slow)
		equal(t, readings == 1, test.slept == 0)
	}
}
