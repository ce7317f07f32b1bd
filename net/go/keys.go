package palisade

import (
	"context"
	"errors"
	"fmt"
)

// A Guard is a condition that must be true for [Client.Set], [Client.Delete], [Client.Update] or [Grant.Set] to change
// a key. Create a guard with [IfRevision] or [IfHeld].
type Guard struct {
	held       Held
	revision   uint64
	isRevision bool
}

// IfRevision returns a guard that requires the key to have this revision, as read from [Item.Modified]. Revision 0
// requires that the key does not exist. If the guard is false, the write fails with a [*ConflictError]. A call accepts
// at most one IfRevision guard.
func IfRevision(revision uint64) Guard { return Guard{revision: revision, isRevision: true} }

// IfHeld returns a guard that requires a grant to still be held. If the guard is false, the error of the write matches
// [ErrLost].
func IfHeld(held Held) Guard { return Guard{held: held} }

// Set stores value in a lasting (persistent) key if all guards are true, and returns the key's new revision. The value
// can be at most 16 KiB. The errors are those of [Client.Write].
func (c *Client) Set(ctx context.Context, key, value string, guards ...Guard) (uint64, error) {
	return c.writeKey(ctx, key, Write{Set: map[string]string{key: value}}, guards)
}

// Set is [Client.Set] with the guard [IfHeld] for this grant. The key must be in the same shard as the grant's key.
func (g *Grant) Set(ctx context.Context, key, value string, guards ...Guard) (uint64, error) {
	return g.session.client.Set(ctx, key, value, append([]Guard{IfHeld(g)}, guards...)...)
}

// Delete removes a key if all guards are true, and returns the revision of the write. Deleting a key that does not
// exist is not an error. The errors are those of [Client.Write].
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
				"hint: pass IfRevision only once, and do not pass it to Update", unhinted(key))
		default:
			w.IfRevision = map[string]uint64{key: guard.revision}
		}
	}
	return c.write(ctx, w, held)
}

// Update changes a lasting (persistent) key by compare-and-set, and returns the new value. It reads the key, passes the
// value to change, and writes the result if the key has not changed in the meantime. After a conflict, Update starts
// again until ctx ends, so change can be called several times.
//
// If change returns an error, Update writes nothing and returns that error. After [ErrUnknownOutcome], the write
// may have been applied. Update accepts only [IfHeld] guards.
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
