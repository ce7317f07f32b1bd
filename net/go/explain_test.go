package palisade

import (
	"context"
	"testing"
	"time"
)

func TestOnlyTheGoroutineOfACallbackNamesItsGrantWhateverTheContext(t *testing.T) {
	m := newMock(t)
	client, options := connect(t, Config{URL: m.URL, TTL: time.Hour}), LockOptions{Advisory: true}
	handle := lock(t, client, "handle")
	check(t, client.WithLock(context.Background(), "outer", options, func(ctx context.Context, outer *Lock) error {
		m.will(acquirePath, isQueued, isQueued, isQueued, isQueued)
		m.will(campaignPath, isQueued)
		m.will(waitPath, silence, silence, silence, silence, silence, silence, silence, silence)
		waitFor(handle.Context(), client, "under a handle", options)
		waitFor(ctx, client, "in another goroutine", options)
		go func() { _, _ = client.Campaign(ctx, "election", "") }()
		for key, parent := range map[string]context.Context{"related": ctx, "unrelated": context.Background()} {
			wait, cancel := context.WithCancel(parent)
			explained := make(chan string, 1)
			go func() {
				defer cancel()
				explained <- <-m.got("/v1/waits/explain")
			}()
			_, _ = client.Lock(wait, key, options)
			has(t, <-explained, `"key":"`+key+`","holding":["`+outer.Fence+`"]`)
		}
		return nil
	}))
	equal(t, len(client.explainer.callbacks), 0)
}
