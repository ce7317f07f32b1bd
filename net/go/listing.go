package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"
)

const listingsMax = 8 // How often the watch of one list may begin.

// List returns an iterator over the lasting and ephemeral keys that start with prefix, in key order. The list shows one
// moment of each shard, so List reads all keys into memory before it yields the first. After an error, List yields no
// keys.
//
// A long list of a shard that is changing needs a watch. If the proxy or a gateway refuses that watch, List logs a
// warning, and yields pages that were read at different moments. [AsOf.Revision] tells these pages apart.
func (r Reader) List(ctx context.Context, prefix string) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		items, err := r.list(ctx, prefix)
		if err != nil {
			yield(Item{}, err)
			return
		}
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

// list reads pages for as long as they have the same revision.
func (r Reader) list(ctx context.Context, prefix string) (items []Item, err error) {
	list := request{path: "/v1/keys/list", fields: &fields{Prefix: new(text(prefix))}, isList: true}
	canWatch := true
	for page, err := range pages(ctx, r, list, func(w wireItem) string { return w.Key }) {
		if err != nil {
			return nil, err
		}
		if canWatch && len(items) > 0 && page.Revision != items[0].Revision {
			listed, err := r.listing(ctx, prefix)
			if canWatch = ctx.Err() != nil || !isTurnedAway(err); canWatch {
				return listed, err
			}
			r.client.proxies.log(slog.LevelWarn, "the list may not be of one moment, because a watch was refused; "+
				"hint: allow this client to watch", "prefix", prefix, "error", err)
		}
		for _, wire := range page.Items {
			items = append(items, wire.public(page.AsOf))
		}
	}
	return items, nil
}

// isTurnedAway tells whether a proxy or a gateway is running, but will not serve the request now.
func isTurnedAway(err error) bool {
	var status page
	if no := new(refusal); errors.As(err, &no) {
		status = page(no.Status)
	} else if !errors.As(err, &status) {
		return false
	}
	return !isPassing(int(status)) || status == http.StatusTooManyRequests || status == http.StatusNotImplemented
}

// listing takes the first complete state from a watch.
func (r Reader) listing(ctx context.Context, prefix string) ([]Item, error) {
	ps := r.client.proxies
	ctx, giveUp, cancel := within(ctx, r.client.routines.ctx)
	defer cancel()
	patience := ps.patience()
	if _, has := ctx.Deadline(); has {
		patience = foreverHold
	}
	silence := time.AfterFunc(patience, func() { giveUp(errNoAnswer) })
	defer silence.Stop()

	asOf := AsOf{Consistency: Linearizable}
	if r.consistency == Stale {
		asOf.Consistency = Stale
	}
	byKey, listings := map[string]Item{}, 0
	state := view{apply: func(e Event) { applyToKeys(byKey, e, Event.item) }}
	w := watch{selector: Selector{Prefix: prefix}, listsAt: asOf.Consistency, yield: func(e Event, _ error) bool {
		if e.Kind == Row {
			silence.Reset(patience)
		} else if e.Kind == Listing {
			listings++
		}
		return !state.take(e) && listings <= listingsMax
	}}
	if err := w.run(ctx, ps); err != errEnough {
		return nil, err
	}
	if listings > listingsMax {
		return nil, fmt.Errorf("%w: the list was interrupted %d times%s",
			ErrUnavailable, listingsMax, enclose(ps.failures()))
	}
	asOf.Revision = revisionOf(w.cursor)
	items := slices.SortedFunc(maps.Values(byKey), func(a, b Item) int { return cmp.Compare(a.Key, b.Key) })
	for i := range items {
		items[i].AsOf = asOf
	}
	return items, nil
}

func (e Event) item() Item {
	item := Item{
		Key: e.Key, Value: e.Value, SessionID: e.SessionID, Owner: e.Owner,
		Created: e.Created, Modified: e.Modified, Lasting: e.Space == "lasting", Ending: e.Ending,
	}
	if item.Lasting {
		item.SessionID = "0-0"
	}
	return item
}
