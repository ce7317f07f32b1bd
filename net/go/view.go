package palisade

// A view applies the events of a watch in whole revisions, so that it only has states that each shard has had.
type view struct {
	apply     func(Event)
	pending   []Event // A stream that resumes repeats these in order, which does no harm.
	isListing bool    // The listing has not been applied completely.
}

// take tells whether the state is complete.
func (v *view) take(event Event) bool {
	// With an unknown format of cursors, the next ID would seem to complete what the broken stream has left.
	if event.isFirst && parseCursor(event.Cursor) == nil {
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
		v.settle(parseCursor(event.Cursor), event.Kind)
		v.isListing = v.isListing && len(v.pending) > 0
	}
	return !v.isListing
}

// settle applies the events of the shards whose revisions are complete. An ID alone does not show that: it can belong
// to another shard, or to a progress event in the middle of a revision.
func (v *view) settle(upto cursor, kind EventKind) {
	if upto == nil && kind == Progress {
		return
	}
	isPartial := map[int]bool{}
	for _, event := range v.pending {
		if at := upto.indexOf(event.Key); upto != nil && event.Kind == Change && event.Revision > upto[at] {
			isPartial[at] = true
		}
	}
	events := v.pending
	v.pending = nil
	for _, event := range events {
		if isPartial[upto.indexOf(event.Key)] {
			v.pending = append(v.pending, event)
		} else {
			v.apply(event)
		}
	}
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
