package palisade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// A Write is a set of changes that [Client.Write] or [Grant.Write] applies atomically.
//
// A write can change 1 to 8 keys, and can have up to 8 guards. A value can be at most 16 KiB, and all keys and values
// together can be at most 20,000 bytes. All keys, including the key of a lock that guards the write, must be in the
// same shard. To ensure that, give the keys the same {tag}.
type Write struct {
	// Set maps lasting (persistent) keys to their new values. A lasting key exists until it is deleted.
	Set map[string]string
	// Delete lists the keys to remove. A key that does not exist is not an error.
	Delete []string
	// Ephemeral maps ephemeral keys to their new values. These keys are deleted when this client's session ends.
	Ephemeral map[string]string
	// IfRevision maps keys to the revision that each key must have, as read from [Item.Modified]. Revision 0 requires
	// that the key does not exist.
	IfRevision map[string]uint64
	// IfHeld is an optional grant that must still be held when the cluster applies the write.
	IfHeld Held
}

// Held identifies a grant that guards a write. A Held is a [*Lock], a [*Leadership], a [*Run], or the [Fence] of any
// client's grant.
type Held interface {
	// fence also returns the hold, if this process has it.
	fence() (string, *Hold)
}

// A Fence is a fencing token in text form, as in [Grant.Fence]. Convert a string to a Fence to guard a write with a
// grant that another client holds.
type Fence string

func (f Fence) fence() (string, *Hold) { return string(f), nil }

func (g *Grant) fence() (string, *Hold) { return g.Fence, g.Hold }

// Write applies all changes in w atomically if all guards are true. It returns the revision of the write, which becomes
// the [Item.Modified] of every key that was set. The client retries automatically, and never applies a write twice.
//
// The error tells you whether the write was applied:
//   - A [*ConflictError] means that a key does not have the required revision. Nothing was changed.
//   - [ErrLost] means that a grant in a guard is no longer held. Nothing was changed.
//   - [ErrUnknownOutcome] means that the write may have been applied, or may still be. The error also matches
//     [ErrUnavailable].
//   - After any other error, nothing was changed.
func (c *Client) Write(ctx context.Context, w Write) (uint64, error) {
	return c.write(ctx, w, nil)
}

// Write is [Client.Write] with this grant as a further guard. All keys must be in the same shard as the grant's key.
func (g *Grant) Write(ctx context.Context, w Write) (uint64, error) {
	return g.session.client.write(ctx, w, []Held{g})
}

func (c *Client) write(ctx context.Context, w Write, held []Held) (revision uint64, err error) {
	if w.IfHeld != nil {
		held = append(held, w.IfHeld)
	}
	r, err := w.request(held)
	if err = cmp.Or(err, checkHeld(held)); err != nil {
		return 0, err
	}
	if err := c.checkFixtures(); err != nil && !slices.ContainsFunc(held, c.isOwn) {
		return 0, err
	}
	for key := range w.Ephemeral {
		if err := c.awaitRemoval(ctx, key); err != nil {
			return 0, err
		}
	}
	// inSession would retry after ErrLost, so the end of a guarding grant goes past it.
	var ended error
	err = c.inSession(ctx, c.routines.ctx, r.key, false, func(s *session) (err error) {
		for round := 0; ; round++ {
			if ended = checkHeld(held); ended != nil {
				return nil
			}
			if revision, err = s.change(ctx, r); !c.isOwnLeftover(err) || !pause(ctx, round) {
				return err
			}
		}
	})
	if err = cmp.Or(err, ended); err != nil {
		return 0, c.explain(err, held)
	}
	return revision, nil
}

// request puts the fences first, so that a lost grant is reported before a conflict.
func (w Write) request(held []Held) (request, error) {
	var guards []guard
	var changes []change
	r := request{path: writePath}
	for _, h := range held {
		if h == nil {
			return r, errors.New("palisade: IfHeld is nil; hint: pass a lock, a leadership, a run or a Fence")
		}
		fence, _ := h.fence()
		guards = append(guards, guard{Fence: new(text(fence))})
	}
	for _, key := range slices.Sorted(maps.Keys(w.IfRevision)) {
		guards = append(guards, guard{Key: new(text(key)), Modified: new(w.IfRevision[key])})
	}
	for _, key := range slices.Sorted(maps.Keys(w.Set)) {
		changes = append(changes, change{Key: text(key), value: valueOf(w.Set[key])})
	}
	for _, key := range slices.Sorted(maps.Keys(w.Ephemeral)) {
		changes = append(changes, change{Key: text(key), value: valueOf(w.Ephemeral[key]), Ephemeral: true})
	}
	for _, key := range w.Delete {
		changes = append(changes, change{Key: text(key), Delete: true})
	}
	if len(changes) == 0 {
		return r, errors.New("palisade: the write changes nothing; hint: use Set, Delete or Ephemeral")
	}
	r.key, r.fields = string(changes[0].Key), &fields{Guards: guards, Changes: changes}
	return r, nil
}

// checkHeld fails if the client knows that one of the grants has ended.
func checkHeld(held []Held) error {
	for _, h := range held {
		if h == nil {
			continue
		}
		fence, hold := h.fence()
		if hold == nil {
			continue
		}
		if err := hold.writeErr(); errors.Is(err, ErrReleased) {
			return fmt.Errorf("%w: cannot write with the fence %s (%w)", ErrLost, unhinted(fence), err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// explain turns the refusal of a write into the error for the caller.
func (c *Client) explain(err error, held []Held) error {
	failed := refused(err, "guard_failed")
	if failed == nil {
		return err
	}
	if failed.Guard < 0 || failed.Guard >= len(held) {
		return &ConflictError{Key: failed.Key, Modified: failed.Modified}
	}
	fence, hold := held[failed.Guard].fence()
	lost := fmt.Errorf("%w: the cluster rejected a write with the fence %s; "+
		"hint: run `palisade history` with the key to see how the grant ended", ErrLost, unhinted(fence))
	if c.isOwn(held[failed.Guard]) {
		hold.lose(lost)
	}
	return lost
}

// isOwn is false for the grant of another client, which may belong to another cluster.
func (c *Client) isOwn(held Held) bool {
	_, hold := held.fence()
	return hold != nil && hold.session.client == c
}
