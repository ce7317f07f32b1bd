package palisade

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"
)

// A proxy sends an event every 5 s.
const silenceMax = 15 * time.Second

// A Selector says what to watch: one key, or else all keys with the prefix.
type Selector struct {
	Key, Prefix string
	// Cursor, if set, is that of an event behind which the watch goes on.
	Cursor string
}

// EventKind tells what an event of a watch is.
type EventKind string

const (
	// Listing says to forget all that you know: the present state follows.
	Listing EventKind = "listing"
	// Row is a part of the present state.
	Row EventKind = "row"
	// Listed says that the present state is whole.
	Listed EventKind = "listed"
	// Change is a change. Changes of rows that were shown may come before Listed.
	Change EventKind = "change"
	// Progress says that nothing has changed, and brings a newer cursor.
	Progress EventKind = "progress"
)

// An Event is one step of a watch. The manual's page on the HTTP API lists the words in Space and What.
type Event struct {
	Kind EventKind `json:"-"`
	// Cursor is where a watch can go on once this event is dealt with. It is empty within a listing.
	Cursor string `json:"-"`
	// Missed says of a Listing that changes were skipped.
	Missed bool `json:"-"`

	Space     string `json:"space"`
	What      string `json:"what"`
	Key       string `json:"key"`
	Value     string `json:"value"`
	Revision  uint64 `json:"revision,string"`
	Epoch     uint64 `json:"epoch,string"`
	Barrier   uint64 `json:"barrier,string"`
	SessionID string `json:"session_id"`
	Owner     string `json:"owner"`
	Cause     string `json:"cause"`
	// Coalesced says that the watch was far behind, and older changes of the key were left out.
	Coalesced bool `json:"coalesced"`

	hasNext bool // A further event has arrived already.
	hasID   bool // It completes its revision.
	isFirst bool // Of its stream.
}

// Watch yields the present state and then every change. It resumes by itself when a stream breaks, and may then repeat
// changes of the last revision. It ends with an error when ctx ends, the client is closed or the watch is refused.
func (c *Client) Watch(ctx context.Context, selector Selector) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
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
	hasPast   bool // Whether a listing would replace something.
	isFresh   bool // The present stream has yielded nothing yet.
	events    int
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
		case from == nil || isFinal(err):
			return err
		}
		ps.failed(from, err)
		if ps.now()-sent > 2*silenceMax {
			round = 0 // That stream was sound, so the pauses begin anew.
		}
		pause(ctx, round)
	}
	if w.events > 0 {
		return context.Cause(ctx)
	}
	return ps.unanswered(ctx, began)
}

func (w *watch) request() request {
	r := keyed(watchPath, w.selector.Key)
	if w.selector.Key == "" {
		r.fields, r.key = fields{}.with("prefix", w.selector.Prefix), cmp.Or(w.selector.Prefix, anyKey)
	}
	if w.cursor != "" {
		r.fields = r.fields.with("cursor", w.cursor)
	}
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
	w.isFresh = true
	context.AfterFunc(ctx, events.from.cancel)
	silence := time.AfterFunc(silenceMax, func() { cancel(errNoAnswer) })
	defer silence.Stop()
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
		Why string   `json:"why"`
	}
	switch EventKind(m.name) {
	case Listing, Row, Listed, Change, Progress:
		if err := json.Unmarshal([]byte(m.data), &wire); err != nil {
			return fmt.Errorf("an event is malformed: %w", err)
		}
	case "error":
		return m.failure()
	default:
		return nil
	}
	event := wire.Event
	event.Kind, event.Value, event.hasNext = EventKind(m.name), event.Value+string(wire.Hex), hasNext
	event.hasID, event.isFirst, w.isFresh = m.id != "", w.isFresh, false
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
