package palisade

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
)

const (
	idDigits   = 16 // Of the ID that answers name, which a restore changes.
	nameDigits = 32 // Of the other form of an ID, which is derived from the cluster's name and first members.
	// How long a URL must have named a new cluster before the client takes that for a restore.
	restoreTime = 2 * time.Second
)

// An identity says which cluster is the client's own.
type identity struct {
	pin     string        // As it was given.
	id      string        // Empty until it is known, and under a pin that only proxies can check.
	named   string        // The ID in the cluster's latest answer, under any pin.
	heardAt time.Duration // When the cluster last answered.
	moved   func()        // Is called when the client has moved to a restored cluster.
}

// standing is what a URL has said about its cluster.
type standing struct {
	hasServed  bool   // It has answered for the client's cluster.
	hasStrayed bool   // It has answered for another, and that was logged.
	stranger   string // The other cluster that it has been naming.
	namedSince time.Duration
	failedAt   time.Duration
}

// An otherCluster is the failure of a route that leads to another cluster.
type otherCluster struct{ theirs, ours string }

func (o otherCluster) Error() string {
	return fmt.Sprintf("the proxy belongs to cluster %s, not to cluster %s; hint: check the URLs and the cluster ID",
		cmp.Or(o.theirs, "(unknown)"), o.ours)
}

func isHex(text string, digits int) bool {
	_, err := hex.DecodeString(text)
	return err == nil && len(text) == digits
}

func parsePin(given string) (identity, error) {
	pin := strings.ToLower(given)
	name, id, hasBoth := strings.Cut(pin, "-")
	switch {
	case pin == "" || isHex(pin, idDigits):
		return identity{pin: pin, id: pin}, nil
	case isHex(name, nameDigits) && (!hasBoth || isHex(id, idDigits)):
		return identity{pin: pin, id: id}, nil
	}
	return identity{}, fmt.Errorf("palisade: invalid cluster ID %q; hint: set ClusterID or PALISADE_CLUSTER_ID to the "+
		"16 hexadecimal digits that `palisade status` prints", unhinted(given))
}

// clusterID is what requests name as their cluster, or empty.
func (ps *proxies) clusterID() string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return cmp.Or(ps.cluster.pin, ps.cluster.id)
}

// grantingCluster is the ID of the cluster that has just answered.
func (ps *proxies) grantingCluster() string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return cmp.Or(ps.cluster.named, ps.cluster.id)
}

// recognize fails if a real answer is from another cluster. With one address, the first answer tells the ID.
func (ps *proxies) recognize(r *route, answer reply) error {
	hasMoved, err := ps.compare(r.endpoint, answer)
	if hasMoved {
		ps.cluster.moved()
	}
	return err
}

func (ps *proxies) compare(e *endpoint, answer reply) (hasMoved bool, err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	own, named := &ps.cluster, answer.cluster
	isRefused := answer.refusal != nil && answer.refusal.Code == "other_cluster"
	if own.pin == "" && own.id == "" && named != "" && !isRefused {
		own.id = named
	}
	switch {
	case isRefused && own.pin == "" && named == own.id:
		return false, nil // The attempt was sent before the client moved.
	case isRefused || (named != "" && own.id != "" && named != own.id):
		err := otherCluster{named, cmp.Or(own.pin, own.id)}
		if !e.hasStrayed {
			e.hasStrayed = true
			ps.log(slog.LevelError, "ignoring a proxy of another cluster; hint: check the URLs and the cluster ID",
				"url", e.String(), "its_cluster", err.theirs, "own_cluster", err.ours)
		}
		return ps.followRestore(e, named), err
	case named != "":
		e.hasServed, own.heardAt, own.named = true, ps.now(), named
	}
	ps.reached.Store(true)
	return false, nil
}

// followRestore moves the client to the cluster that a URL names, if that has replaced the client's own everywhere.
func (ps *proxies) followRestore(e *endpoint, named string) bool {
	own, now := &ps.cluster, ps.now()
	if e.failedAt = now; own.pin != "" || named == "" || !e.hasServed {
		return false
	}
	if e.stranger != named || e.namedSince <= own.heardAt {
		e.stranger, e.namedSince = named, now
	}
	mayServe := func(other *endpoint) bool { return other.failedAt < e.namedSince }
	if now-e.namedSince < restoreTime || slices.ContainsFunc(ps.endpoints, mayServe) {
		return false
	}
	ps.log(slog.LevelError, "the cluster was restored or replaced, so all sessions have ended",
		"old", own.id, "new", named)
	own.id = named
	for _, other := range ps.endpoints {
		other.standing = standing{hasServed: other == e}
	}
	return true
}
