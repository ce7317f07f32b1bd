package palisade

import (
	"context"
	"errors"
	"iter"
	"maps"
)

// Follow returns an iterator over the lasting and ephemeral keys that start with prefix, as a map from key to value.
// The iterator yields the current keys first, and then a new map after each change. You can keep or modify each map.
// Changes that arrive together produce a single map.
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
		for hasNext, err := range c.revisions(ctx, Selector{Prefix: prefix}, apply) {
			if err != nil {
				yield(nil, err)
			} else if isNew && !hasNext {
				if isNew = false; !yield(maps.Clone(members), nil) {
					return
				}
			}
		}
	}
}

// Observe returns an iterator over the leaders of an election, without joining the election. The iterator yields the
// current leader first, and yields again whenever the leader or the leader's value changes. It yields nil while the
// election has no leader. Like a stale read, the result can lag behind the cluster.
//
// Observe resumes automatically if the connection breaks. The iterator yields a final error when ctx ends, the client
// is closed, or the underlying [Client.Watch] fails.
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
		for _, err := range c.revisions(ctx, Selector{Key: key}, apply) {
			if err != nil {
				yield(nil, err)
			} else if isFirst || present.Epoch != shown.Epoch || present.Value != shown.Value {
				var leader *Leader
				if isFirst, shown = false, present; present.Epoch != 0 {
					leader = new(Leader)
					*leader = present
				}
				if !yield(leader, nil) {
					return
				}
			}
		}
	}
}

// revisions passes the events of a watch to apply, and yields whenever they add up to a state that the cluster has had.
// It yields whether a further event has arrived already. An error is the last that it yields.
func (c *Client) revisions(ctx context.Context, selector Selector, apply func(Event)) iter.Seq2[bool, error] {
	return func(yield func(bool, error) bool) {
		state := view{apply: apply}
		for event, err := range c.Watch(ctx, selector) {
			if err != nil {
				yield(false, err)
				return
			}
			// Also within a revision: the state before it may have been held back for this event.
			if state.take(event) && !yield(event.hasNext, nil) {
				return
			}
		}
	}
}
