package palisade

import (
	"context"
	"errors"
	"fmt"
)

// A Guard is a condition of [Client.Set], [Client.Delete] or [Client.Update].
type Guard struct {
	held       Held
	revision   uint64
	isRevision bool
}

// IfRevision is true if the key has this [Item.Modified]. With 0 it is true if the key is absent.
func IfRevision(revision uint64) Guard { return Guard{revision: revision, isRevision: true} }

// IfHeld is true while the grant is held.
func IfHeld(held Held) Guard { return Guard{held: held} }

// Set writes a lasting key, and returns its revision. It fails as [Client.Write] does.
func (c *Client) Set(ctx context.Context, key, value string, guards ...Guard) (uint64, error) {
	return c.writeKey(ctx, key, Write{Set: map[string]string{key: value}}, guards)
}

// Set is [Client.Set], for as long as this grant is held.
func (g *Grant) Set(ctx context.Context, key, value string, guards ...Guard) (uint64, error) {
	return g.session.client.Set(ctx, key, value, append([]Guard{IfHeld(g)}, guards...)...)
}

// Delete removes a key if it exists, and returns the revision of the write. It fails as [Client.Write] does.
func (c *Client) Delete(ctx context.Context, key string, guards ...Guard) (uint64, error) {
	return c.writeKey(ctx, key, Write{Delete: []string{key}}, guards)
}

func (c *Client) writeKey(ctx context.Context, key string, w Write, guards []Guard) (uint64, error) {
	var held []Held
	for _, guard := range guards {
		switch {
		case !guard.isRevision:
			held = append(held, guard.held)
		case w.IfRevision != nil:
			return 0, fmt.Errorf("palisade: the write of %q has two revision guards; "+
				"hint: pass IfRevision only once, and do not pass it to Update", key)
		default:
			w.IfRevision = map[string]uint64{key: guard.revision}
		}
	}
	return c.write(ctx, w, held)
}

// Update reads a lasting key, and sets it to what change returns, unless the key has changed meanwhile. Then it begins
// again, until ctx ends, so change may be called several times. An error of change ends Update, and nothing is written.
// Update returns the new value. Its guards can only be [IfHeld].
func (c *Client) Update(
	ctx context.Context, key string, change func(old string, exists bool) (string, error), guards ...Guard,
) (string, error) {
	for round := 0; ; round++ {
		item, err := c.Get(ctx, key)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return "", err
		}
		value, err := change(item.Value, err == nil)
		if err != nil {
			return "", err
		}
		switch _, err = c.Set(ctx, key, value, append([]Guard{IfRevision(item.Modified)}, guards...)...); {
		case err == nil:
			return value, nil
		case !errors.Is(err, ErrConflict):
			return "", err
		case !pause(ctx, min(round, 3)):
			return "", errors.Join(err, context.Cause(ctx))
		}
	}
}
