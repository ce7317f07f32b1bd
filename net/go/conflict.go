package palisade

import "context"

const conflictsMax = 1000 // How many conflicts a client logs.

// A ResourceConflict is a warning that another key protects the resource of a lock. The two locks do not exclude each
// other.
type ResourceConflict struct {
	// Resource is the resource.
	Resource string `json:"resource"`
	// Other is another key that protects the resource.
	Other string `json:"other"`
	// Keys is the number of keys that protect the resource, including the key of this lock.
	Keys int `json:"keys"`
}

// readConflict returns nil unless the object names another key.
func readConflict(object []byte) *ResourceConflict {
	var conflict ResourceConflict
	if unmarshal(object, &conflict) != nil || conflict.Other == "" {
		return nil
	}
	return &conflict
}

// warnOfConflict logs the conflict of each pair of resource and key once.
func (c *Client) warnOfConflict(ctx context.Context, key string, conflict *ResourceConflict) {
	pair := [2]string{conflict.Resource, key}
	c.mu.Lock()
	isNew := !c.conflicts[pair] && len(c.conflicts) < conflictsMax
	if isNew {
		c.conflicts[pair] = true
	}
	c.mu.Unlock()
	if isNew {
		c.proxies.output().WarnContext(ctx, "palisade: two keys protect one resource; "+
			"hint: use one key for each resource", "key", key, "other", conflict.Other, "resource", conflict.Resource)
	}
}
