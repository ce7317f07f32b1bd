package palisade

// A view applies the events of a watch in whole revisions, so that it only has states that each shard has had.
type view struct {
	apply     func(Event)
	pending   []Event // Of the listing or revision that is not complete.
	isListing bool    // The listing has not been applied completely.
}

// take tells whether the state is complete.
func (v *view) take(event Event) bool {
	// A new stream repeats an unfinished revision, but the ID of another event can come first.
	if event.isFirst {
		v.pending = nil
	}
	switch event.Kind {
	case Listing:
		v.pending, v.isListing = nil, true
		v.apply(event)
	case Row, Change:
		v.pending = append(v.pending, event)
	}
	if event.hasID && event.Cursor != "" {
		for _, pending := range v.pending {
			v.apply(pending)
		}
		v.pending, v.isListing = nil, false
	}
	return !v.isListing
}

// applyToKeys updates a map of lasting and ephemeral keys, and tells whether the event concerns that map.
func applyToKeys[T any](keys map[string]T, event Event, convert func(Event) T) bool {
	switch {
	case event.Kind == Listing:
		clear(keys)
	case event.Space != "ephemeral" && event.Space != "lasting":
		return false
	case event.What == "stands" || event.What == "put":
		keys[event.Key] = convert(event)
	case event.What == "deleted" || event.What == "vanished":
		delete(keys, event.Key)
	default:
		return false
	}
	return true
}
