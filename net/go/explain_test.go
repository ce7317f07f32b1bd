package palisade

import (
	"context"
	"testing"
	"time"
)

func TestBesideALockWithoutACallbackOnlyWaitsUnderItsContextAreExplained(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL, TTL: time.Hour})
	outer := lock(t, client, "outer")
	m.will(acquirePath, isQueued, isQueued, isQueued)
	m.will(campaignPath, isQueued)
	m.will(waitPath, silence, silence, silence, silence)
	waitFor(context.Background(), client, "unknown", LockOptions{Advisory: true})
	go func() { _, _ = client.Campaign(outer.Context(), "election", "") }()
	for _, key := range []string{"first", "second"} {
		waitFor(outer.Context(), client, key, LockOptions{Advisory: true})
		has(t, <-m.got("/v1/waits/explain"), `"key":"`+key+`","holding":["`+outer.Fence+`"]`)
	}
}
