package palisade

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

const ours, theirs = "0123456789abcdef", "fedcba9876543210"

// of answers as a proxy of this cluster does.
func of(id string) http.HandlerFunc {
	return with("Palisade-Cluster", id, func(w http.ResponseWriter, r *http.Request) {
		asked := r.Header.Get("Palisade-Cluster")
		if len(asked) != nameDigits && asked != "" && !strings.HasSuffix(asked, id) {
			problem(421, "other_cluster", "")(w, r)
		} else {
			usual(w, r)
		}
	})
}

func TestAPinHasThreeForms(t *testing.T) {
	m := newMock(t)
	m.always(of(ours))
	for _, pin := range []string{strings.ToUpper(ours), theirs + theirs, " " + theirs + theirs + "-" + ours + "\n"} {
		reads(t, connect(t, Config{URL: m.URL, ClusterID: pin}))
	}
	for _, pin := range []string{ours + "0", ours + "-" + ours, ours + ours + "-", "+" + ours[1:]} {
		_, err := New(Config{URL: m.URL, ClusterID: pin})
		says(t, err, "invalid cluster ID")
	}
}

func TestARestoreIsFollowedOnlyWhenNoURLServesTheOldCluster(t *testing.T) {
	clearEnvironment(t)
	ps := connect(t, Config{URL: "unix:/a,unix:/b,unix:/c"}).proxies
	ps.routines.stop() // The test gives all answers itself.
	now, routes := time.Hour, ps.routesLocked()
	ps.now = func() time.Duration { return now }
	hears := func(url int, id string) {
		now += restoreTime
		if err := ps.recognize(routes[url], reply{cluster: id}); err != nil {
			ps.failed(routes[url], err)
		}
	}
	isDown := func(url int) { ps.failed(routes[url], errNoAnswer) }
	hears(0, ours)
	hears(1, ours)
	for range 3 { // This URL has never served the cluster.
		hears(2, theirs)
		isDown(0)
		isDown(1)
	}
	for range 3 { // One URL has not failed.
		hears(0, theirs)
		hears(2, theirs)
	}
	for range 3 { // The cluster still answers now and then.
		isDown(1)
		hears(1, ours)
		hears(0, theirs)
		hears(2, theirs)
	}
	equal(t, ps.clusterID(), ours)
	isDown(1)
	hears(0, theirs)
	equal(t, ps.clusterID(), theirs)
}

func TestARestoreEndsAllSessions(t *testing.T) {
	m := newMock(t)
	m.always(of(ours))
	log, logger := newJournal()
	client := connect(t, Config{URL: m.URL, TTL: time.Hour, Logger: logger})
	suspend := suspender(client)
	old := lock(t, client, "k")
	m.always(func(w http.ResponseWriter, r *http.Request) {
		suspend(time.Second)
		of(theirs)(w, r)
	})
	check(t, lock(t, client, "k").Err())
	is(t, old.Err(), ErrLost)
	has(t, log.await(`ERROR msg="palisade: the cluster was restored`), theirs)
}
