package palisade

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestAnExplanationNamesOnlyWhatIsKnownAndNeverDeniesTheRest(t *testing.T) {
	m := newMock(t)
	client, options := connect(t, Config{URL: m.URL, TTL: time.Hour}), LockOptions{Advisory: true}
	explains := func(key string, fences ...string) {
		t.Helper()
		for len(fences) < explainFencesMax {
			fences = append(fences, fillerFence)
		}
		has(t, <-m.got("/v1/waits/explain"), `"key":"`+key+`","holding":["`+strings.Join(fences, `","`)+`"]`)
	}
	check(t, client.WithLock(background, "outer", options, func(ctx context.Context, outer *Lock) error {
		m.will(acquirePath, isQueued, isQueued, isQueued, usual)
		m.will(waitPath, silence, silence, silence, silence, silence, silence, silence, silence)
		// The callback may or may not wait for these callers.
		waitFor(ctx, client, "busy", options)
		waitFor(background, client, "busy", options)
		waitFor(ctx, client, "outer", options)
		explains("outer", outer.Fence)

		// This set waits in the local queue.
		wait, cancel := context.WithCancel(ctx)
		until(func() bool { return len(m.got(acquirePath)) == 4 })
		go func() { _, _ = client.LockAll(wait, LockSet{Advisory: []string{"a", "busy"}}) }()
		explains("busy", "k@1/1")
		cancel()
		explains("busy")
		return nil
	}))
}
