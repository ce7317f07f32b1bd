package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"palisade.invalid/palisade"
)

// write takes the thing that the command names in if_held, if any.
func write(client *palisade.Client, held *thing, c command) (result, error) {
	w := palisade.Write{Set: c.Set, Delete: c.Delete, IfRevision: map[string]uint64{}}
	for key, digits := range c.IfRevision {
		revision, err := strconv.ParseUint(digits, 10, 64)
		if err != nil {
			return nil, err
		}
		w.IfRevision[key] = revision
	}
	if c.IfFence != "" {
		w.IfHeld = palisade.Fence(c.IfFence)
	}
	send := client.Write
	if c.IfHeld != "" {
		if <-held.settled; held.grant == nil {
			return nil, fmt.Errorf("%q is not a grant", c.IfHeld)
		}
		send = held.grant.Write
	}
	revision, err := send(context.Background(), w)
	return result{"revision": strconv.FormatUint(revision, 10)}, err
}

func item(client *palisade.Client, key string) (result, error) {
	found, err := client.Get(context.Background(), key)
	r, err := value(found.Value, err)
	r["modified"], r["lasting"] = strconv.FormatUint(found.Modified, 10), found.Lasting
	return r, err
}

func increment(client *palisade.Client, c command) (result, error) {
	if c.Times < 1 {
		return nil, errors.New("times must be at least 1")
	}
	var last string
	for range c.Times {
		var err error
		last, err = client.Update(context.Background(), c.Key, func(old string, exists bool) (string, error) {
			if !exists {
				return "1", nil
			}
			count, err := strconv.Atoi(old)
			return strconv.Itoa(count + 1), err
		})
		if err != nil {
			return nil, err
		}
	}
	return result{"value": last}, nil
}
