package palisade

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// How long the other addresses have after the first answer, and how long a failure counts as news.
	checkTime = time.Second
	probeTime = 30 * time.Second // How long a silent address keeps its connection while no other answers.
)

// A clusterCheck asks all addresses for their cluster before the client uses any. With two clusters, a lock could have
// two holders. It lasts until an address has answered. The mutex of the proxies guards it.
type clusterCheck struct {
	ps     *proxies
	ctx    context.Context // Ends with the check.
	cancel context.CancelFunc

	ids        map[*route]string
	failures   map[*route]error
	reported   map[*route]bool // An attempt has reported the failure.
	open       int             // How many look-ups and requests are under way.
	askedAt    time.Time
	answeredAt time.Time     // Of the first answer.
	news       chan struct{} // Is closed and replaced at each change.
	verdict    error
}

// A mixture ends a call whose client has addresses of several clusters.
type mixture struct{ *Problem }

func (m mixture) Unwrap() error { return m.Problem }

// awaitCheck returns when the attempt may be sent. A route that has failed in the check fails the attempt, which so
// gets the usual retries.
func (ps *proxies) awaitCheck(ctx context.Context, a *attempt) error {
	if a.request.path == clusterIDPath || ps.clusterID() != "" {
		return nil
	}
	if len(ps.endpoints) == 1 {
		if routes, err := ps.routesOf(ctx, a.endpoint); err != nil || len(routes) == 1 {
			return err
		}
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.cluster.id != "" {
		return nil
	}
	if ps.check == nil {
		ps.check = &clusterCheck{ps: ps, ids: map[*route]string{}, news: make(chan struct{})}
		ps.check.ctx, ps.check.cancel = context.WithCancel(ps.routines.ctx)
	}
	return ps.check.passLocked(ctx, a)
}

func (c *clusterCheck) passLocked(ctx context.Context, a *attempt) error {
	if len(c.ids) == 0 && (c.reported[a.route] || time.Since(c.askedAt) >= checkTime) {
		c.askAllLocked(a.endpoint)
	}
	limit := checkTimeOf(a.calls)
	for c.ctx.Err() == nil && ctx.Err() == nil && c.failures[a.route] == nil {
		var late <-chan time.Time
		if len(c.ids) > 0 {
			late = time.After(limit - time.Since(c.answeredAt))
		}
		news := c.news
		c.ps.mu.Unlock()
		select {
		case <-news:
		case <-ctx.Done():
		case <-late:
			c.conclude()
		}
		c.ps.mu.Lock()
	}
	if c.verdict != nil || (c.ps.check != c && c.ids[a.route] != "") {
		return c.verdict
	}
	c.reported[a.route] = true
	return cmp.Or(c.failures[a.route], errNoAnswer)
}

// checkTimeOf leaves half of their time to calls with a deadline, so that a hung address does not fail them.
func checkTimeOf(calls []*call) time.Duration {
	limit := checkTime
	for _, c := range calls {
		if !c.deadline.IsZero() {
			limit = min(limit, max(time.Until(c.deadline)/2, silenceMin))
		}
	}
	return limit
}

func (c *clusterCheck) askAllLocked(wanted *endpoint) {
	c.askedAt, c.failures, c.reported = time.Now(), map[*route]error{}, map[*route]bool{}
	for _, e := range c.ps.endpoints {
		if e != wanted && max(e.restUntil, e.refusesUntil) > c.ps.now() {
			continue
		}
		c.spawnLocked(func(ctx context.Context) func() {
			routes, err := c.ps.routesOf(ctx, e)
			return func() {
				if err != nil {
					c.failures[routes[0]] = err
					return
				}
				for _, r := range routes {
					c.spawnLocked(func(ctx context.Context) func() { return c.probe(ctx, r) })
				}
			}
		})
	}
}

// spawnLocked does work in the background. What the work returns runs under the mutex, unless the check is over.
func (c *clusterCheck) spawnLocked(work func(context.Context) (record func())) {
	c.open++
	c.ps.routines.spawn(func() {
		ctx, cancel := context.WithTimeoutCause(c.ctx, probeTime, errNoAnswer)
		defer cancel()
		record := work(ctx)
		c.ps.mu.Lock()
		if c.open--; c.ctx.Err() == nil {
			record()
			c.announceLocked()
		}
		isComplete := c.open == 0 && len(c.ids) > 0
		c.ps.mu.Unlock()
		if isComplete {
			c.conclude()
		}
	})
}

func (c *clusterCheck) probe(ctx context.Context, r *route) (record func()) {
	question := &newCall(request{path: clusterIDPath}).request
	answer, err := c.ps.send(ctx, &attempt{route: r, request: question, isLast: true})
	return func() {
		if answer.refusal != nil {
			c.ps.reached.Store(true)
		}
		if err := cmp.Or(err, answer.err()); err != nil {
			c.failures[r] = err
			return
		}
		if len(c.ids) == 0 {
			c.answeredAt = time.Now()
			time.AfterFunc(checkTime, c.conclude)
		}
		c.ids[r] = answer.result.(string)
	}
}

func (c *clusterCheck) announceLocked() {
	close(c.news)
	c.news = make(chan struct{})
}

// conclude ends a check that has an answer. After a mixture, the next call begins a new check.
func (c *clusterCheck) conclude() {
	ps := c.ps
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.check != c {
		return
	}
	ps.check = nil
	c.cancel()
	c.announceLocked()
	var ids, found []string
	for r, id := range c.ids {
		ids, found = append(ids, id), append(found, fmt.Sprintf("%s serves cluster %s", unhinted(r.nameLocked()), id))
	}
	if slices.Sort(found); len(slices.Compact(ids)) > 1 {
		c.verdict = mixture{&Problem{
			Status: http.StatusMisdirectedRequest, Code: "other_cluster",
			Detail: "the URLs lead to different clusters (" + strings.Join(found, ", ") + ")" + hintMark +
				"correct the URLs, or set Config.ClusterID or PALISADE_CLUSTER_ID",
		}}
		return
	}
	// A name that had only one address may have told an ID meanwhile.
	ps.cluster.id, ps.cluster.heardAt = cmp.Or(ps.cluster.id, ids[0]), ps.now()
	ps.reached.Store(true)
	for _, r := range ps.routesLocked() {
		if c.ids[r] == ps.cluster.id {
			r.hasServed = true
		} else {
			r.shunned = ps.now()
		}
	}
}
