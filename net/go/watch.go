package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"
)

// A proxy sends an event every 5 s.
const silenceMax = 15 * time.Second

// A Selector tells [Client.Watch] which keys to watch.
type Selector struct {
	// Key selects one key, and Prefix selects all keys that start with that text. Set at most one of the two fields. If
	// both are empty, the watch covers all keys.
	Key, Prefix string
	// Cursor optionally resumes an earlier watch. Set it to the [Event.Cursor] of the last event that you processed.
	// The watch then continues after that event, instead of starting with the current state.
	Cursor string
}

// EventKind is the type of an [Event].
type EventKind string

// These are the kinds of events in a watch.
const (
	// Listing starts a listing of the current state. Discard the state that you have built from earlier events.
	Listing EventKind = "listing"
	// Row carries one entry of the current state.
	Row EventKind = "row"
	// Listed ends a listing: you have received the complete current state.
	Listed EventKind = "listed"
	// Change carries one change. A change to a row that you have already received can arrive before Listed.
	Change EventKind = "change"
	// Progress reports that nothing has changed, and carries a newer cursor.
	Progress EventKind = "progress"
)

// An Event is one message of a watch. The fields from Space onward are set only if Kind is [Row] or [Change], and only
// where they apply. The manual's HTTP API reference lists all values of Space, What and Cause.
type Event struct {
	// Kind is the type of the event.
	Kind EventKind `json:"-"`
	// Cursor is the position from which a new watch can resume after you have processed this event. Cursor is empty
	// during a listing.
	Cursor string `json:"-"`
	// Missed is true for a Listing event if the watch has skipped changes.
	Missed bool `json:"-"`
	// Why is the reason for a Listing event: "asked", "compacted", "lagged" or "interrupted".
	Why string `json:"why"`

	// Space is the kind of key: "lock", "ephemeral", "lasting" or "note".
	Space string `json:"space"`
	// What is the state of a row, such as "held", or the kind of change, such as "granted", "put" or "deleted".
	What string `json:"what"`
	// Key is the key that the event is about.
	Key string `json:"key"`
	// Value is the value of the key, the note or the election's leader.
	Value string `json:"value"`
	// Revision is the revision of the row or change. With several shards, you can compare revisions only within one
	// shard.
	Revision uint64 `json:"revision,string"`
	// Epoch is the epoch of the grant, for a lock or a note.
	Epoch uint64 `json:"epoch,string"`
	// Barrier is the barrier of the grant, for a lock.
	Barrier uint64 `json:"barrier,string"`
	// SessionID identifies the session that the event concerns, such as the holder of a lock.
	SessionID string `json:"session_id"`
	// Owner is the owner name of that session.
	Owner string `json:"owner"`
	// Cause is the reason why a lock was released or an ephemeral key disappeared, such as "expired".
	Cause string `json:"cause"`
	// Coalesced is true if the watch had fallen far behind, and older changes to this key were omitted.
	Coalesced bool `json:"coalesced"`
	// Created is the revision at which a lasting or ephemeral key was created.
	Created uint64 `json:"created,string"`
	// Modified is the revision of that key's last change. Pass it to [IfRevision] for a compare-and-set.
	Modified uint64 `json:"modified,string"`
	// Ending is true for a row whose session has ended, so that the key is about to be released or deleted.
	Ending bool `json:"ending"`

	isFirst bool // Of its stream.
	hasNext bool // A further event has arrived already.
	hasID   bool // Cursor is its own, and not that of an earlier event.
}

// Watch returns an iterator that yields the current state of the selected keys, and then every change.
//
// If the connection breaks, the watch resumes automatically. Changes of the most recent revision can then be delivered
// again. The iterator yields a final error when ctx ends, the client is closed, or the cluster rejects the watch. If
// the cluster has never responded to this client, the watch fails with [ErrUnavailable] instead of retrying
// indefinitely.
func (c *Client) Watch(ctx context.Context, selector Selector) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if err := c.checkFixtures(); err != nil {
			yield(Event{}, err)
			return
		}
		ctx, cancel := c.patient(ctx, true)
		defer cancel()
		w := watch{selector: selector, cursor: selector.Cursor, hasPast: selector.Cursor != "", yield: yield}
		if err := w.run(ctx, c.proxies); err != errEnough {
			yield(Event{}, err)
		}
	}
}

var errEnough = errors.New("the loop over the watch has ended")

// A watch is what outlasts its streams.
type watch struct {
	selector  Selector
	yield     func(Event, error) bool
	cursor    string
	isListing bool
	hasPast   bool        // Whether a listing would replace something.
	listsAt   Consistency // Set if the watch serves a list.
	events    int
	earlier   int // How many of these events came from earlier streams.
}

func (w *watch) run(ctx context.Context, ps *proxies) error {
	if w.selector.Key != "" && w.selector.Prefix != "" {
		return errors.New("palisade: a watch needs either a Key or a Prefix, not both")
	}
	began := time.Now()
	for round := 0; ctx.Err() == nil; round++ {
		sent := ps.now()
		from, err := w.stream(ctx, ps)
		switch {
		case err == errEnough:
			return err
		case ctx.Err() != nil:
			continue
		case refused(err, "cluster_reset") != nil && w.cursor != "":
			w.cursor = ""
			continue
		case from == nil || isFinal(err) || (w.listsAt != "" && isTurnedAway(err)):
			return err
		}
		ps.failed(from, err)
		if ps.now()-sent > 2*silenceMax {
			round = 0 // That stream was sound, so the pauses begin anew.
		}
		pause(ctx, round)
	}
	if w.events > 0 && w.listsAt == "" {
		return context.Cause(ctx)
	}
	return ps.unanswered(ctx, began)
}

func (w *watch) request() request {
	r := keyed(watchPath, w.selector.Key)
	if w.selector.Key == "" {
		r.fields = &fields{Prefix: new(text(w.selector.Prefix))}
	}
	if w.cursor != "" {
		r.fields.Cursor = text(w.cursor)
	} else if w.listsAt == Linearizable {
		r.fields.Consistency = new(text(Linearizable))
	}
	r.isOptional = w.listsAt != ""
	return r
}

// stream yields the events of one connection. It returns its route, if it got one, and why it has ended.
func (w *watch) stream(ctx context.Context, ps *proxies) (*route, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answer, err := ps.ask(ctx, context.Background(), nil, newCall(w.request()))
	if err != nil {
		return nil, err
	}
	events := answer.result.(*stream)
	context.AfterFunc(ctx, events.from.cancel)
	silence := time.AfterFunc(silenceMax, func() { cancel(errNoAnswer) })
	defer silence.Stop()
	w.earlier = w.events
	for reader := newEventReader(events); ctx.Err() == nil; {
		silence.Reset(silenceMax)
		m, err := reader.next()
		silence.Stop() // The time that the caller takes is no silence.
		if err == nil {
			err = w.deliver(m, reader.hasNext())
		}
		if err == errEnough || (err != nil && ctx.Err() == nil) {
			return events.from.route, err
		}
	}
	return events.from.route, context.Cause(ctx)
}

func (w *watch) deliver(m message, hasNext bool) error {
	var wire struct {
		Event
		Hex hexBytes `json:"value_hex"`
	}
	switch EventKind(m.name) {
	case Listing, Row, Listed, Change, Progress:
		if err := unmarshal([]byte(m.data), &wire); err != nil {
			return fmt.Errorf("an event is malformed: %w", err)
		}
	case "error":
		return m.failure()
	default:
		return nil
	}
	event := wire.Event
	event.Kind, event.Value, event.hasNext = EventKind(m.name), event.Value+string(wire.Hex), hasNext
	event.isFirst, event.hasID = w.events == w.earlier, m.id != ""
	if event.What == "put" {
		event.Modified = cmp.Or(event.Modified, event.Revision)
	}
	switch event.Kind {
	case Listing:
		event.Missed = w.hasPast || wire.Why != "asked"
		w.cursor, w.isListing, w.hasPast = "", true, true
	case Listed:
		w.isListing = false
	}
	if m.id != "" && !w.isListing {
		w.cursor = m.id
	}
	event.Cursor = w.cursor
	w.events++
	if !w.yield(event, nil) {
		return errEnough
	}
	return nil
}
