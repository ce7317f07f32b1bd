package main

import (
	"context"
	"slices"
	"sync"

	"palisade.invalid/palisade"
)

// A caller makes each call under the context of its newest open level.
type caller struct {
	mu     sync.Mutex
	levels []hold
}

func (c *caller) context() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.levels) == 0 {
		return context.Background()
	}
	return c.levels[len(c.levels)-1].Context()
}

func (c *caller) enter(level hold) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.levels = append(c.levels, level)
	}
}

func (c *caller) leave(level hold) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.levels = slices.DeleteFunc(c.levels, func(open hold) bool { return open == level })
	}
}

func contend(client *palisade.Client, c command) result {
	ctx, options := context.Background(), palisade.LockOptions{Resource: "test://" + c.Key, Wait: c.wait()}
	outcomes := make(chan string)
	for range c.Callers {
		go func() {
			for range c.Calls {
				lock, err := client.Lock(ctx, c.Key, options)
				if err == nil {
					err = lock.Unlock(ctx)
				}
				if err == nil {
					outcomes <- "granted"
				} else {
					outcomes <- kind(err)
				}
			}
		}()
	}
	counts := map[string]int{}
	for range c.Callers * c.Calls {
		counts[<-outcomes]++
	}
	return result{"granted": counts["granted"], "busy": counts["busy"], "unavailable": counts["unavailable"]}
}
