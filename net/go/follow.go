package palisade

import (
	"context"
	"errors"
	"iter"
	"maps"
	"sync"
)

// Follow returns an iterator over the lasting and ephemeral keys that start with prefix, as a map from key to value.
// The iterator yields the current keys first, and then a new map after each change. You can keep or modify each map.
// The changes are read in the background, so a slow loop gets the newest keys, and skips the states in between.
//
// A map never shows only part of a write.
//
// Follow resumes automatically if the connection breaks. The iterator yields a final error when ctx ends, the client is
// closed, or the underlying [Client.Watch] fails.
func (c *Client) Follow(ctx context.Context, prefix string) iter.Seq2[map[string]string, error] {
	return func(yield func(map[string]string, error) bool) {
		members, isNew := map[string]string{}, false
		apply := func(event Event) {
			isNew = applyToKeys(members, event, func(e Event) string { return e.Value }) || isNew
		}
		look := func() (map[string]string, bool) {
			if !isNew {
				return nil, false
			}
			isNew = false
			return maps.Clone(members), true
		}
		showCurrent(ctx, c, Selector{Prefix: prefix}, apply, look, yield)
	}
}

// Observe returns an iterator over the leaders of an election, without joining the election. The iterator yields the
// current leader first, and yields again whenever the leader or the leader's value changes. It yields nil while the
// election has no leader. A slow loop skips to the newest leader. Like a stale read, the result can lag behind the
// cluster. Observe resumes and ends as [Client.Follow] does.
func (c *Client) Observe(ctx context.Context, key string) iter.Seq2[*Leader, error] {
	return func(yield func(*Leader, error) bool) {
		if key == "" {
			yield(nil, errors.New("palisade: the key is empty; hint: pass the key of the election to observe"))
			return
		}
		var present, shown Leader // With epoch 0 there is no leader.
		apply := func(event Event) {
			switch {
			case event.Kind == Listing:
				present = Leader{}
			case event.Space != "lock":
			case event.What == "leads" || event.What == "elected" || event.What == "proclaimed":
				present = Leader{
					AsOf:      AsOf{Stale, event.Revision},
					SessionID: event.SessionID, Owner: event.Owner, Epoch: event.Epoch, Value: event.Value,
				}
			case event.What == "released" && event.Epoch == present.Epoch:
				present = Leader{}
			}
		}
		isFirst := true
		look := func() (*Leader, bool) {
			isNew := isFirst || present.Epoch != shown.Epoch || present.Value != shown.Value
			if isFirst, shown = false, present; present.Epoch == 0 {
				return nil, isNew
			}
			return new(present), isNew
		}
		showCurrent(ctx, c, Selector{Key: key}, apply, look, yield)
	}
}

// showCurrent passes the events of a watch to apply, in the background. Whenever the loop is ready and the events add
// up to a state that the cluster has had, it yields what look returns, if that is new. An error is the last that it
// yields. It never calls apply and look concurrently.
func showCurrent[T any](
	ctx context.Context, c *Client, selector Selector, apply func(Event), look func() (T, bool), yield func(T, error) bool,
) {
	var (
		mu         sync.Mutex
		isComplete bool
		failure    error
	)
	changed, ended := make(chan struct{}, 1), make(chan struct{})
	watching, stop := context.WithCancel(ctx)
	defer func() {
		stop()
		<-ended
	}()
	go func() {
		defer close(ended)
		state := view{apply: apply}
		for event, err := range c.Watch(watching, selector) {
			mu.Lock()
			if failure = err; err == nil {
				isComplete = state.take(event)
			}
			mu.Unlock()
			// Each look can copy all keys, so events that have arrived together share one.
			if !event.hasNext {
				nudge(changed)
			}
		}
	}()
	for range changed {
		var state T
		mu.Lock()
		err, isNew := failure, false
		if isComplete && ctx.Err() == nil {
			state, isNew = look()
		}
		mu.Unlock()
		if isNew && !yield(state, nil) {
			return
		}
		if err != nil {
			yield(*new(T), err)
			return
		}
	}
}
