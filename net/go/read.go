package palisade

import (
	"context"
	"fmt"
	"iter"
	"strconv"
	"time"
)

// Consistency selects how up to date the result of a read must be. Pass a Consistency to [Client.Read].
type Consistency string

// These are the consistency levels of a read.
const (
	// Linearizable reads reflect every change that was acknowledged before the read began.
	Linearizable Consistency = "linearizable"
	// ByLease reads rely on the Raft leader's lease. They are linearizable only if the nodes' clocks are reliable.
	ByLease Consistency = "lease"
	// Stale reads can be out of date, but work even if the cluster has no leader.
	Stale Consistency = "stale"
)

// A Reader reads from the cluster at one consistency level. Reads do not need a session. A [Client] embeds a
// linearizable Reader, and [Client.Read] returns a Reader for any level.
//
// If the cluster does not respond, a read fails with [ErrUnavailable]. If the read's context has no deadline, that
// happens after 5 s for each address, and after at least 10 s.
type Reader struct {
	client      *Client
	consistency Consistency
}

// Read returns a [Reader] that reads at the given consistency level. The client's own read methods stay linearizable.
func (c *Client) Read(consistency Consistency) Reader {
	return Reader{c, consistency}
}

// AsOf identifies the state of the cluster that the result of a read describes. A result has its AsOf set even if the
// read returns [ErrNotFound].
type AsOf struct {
	// Consistency is the level at which the read was served.
	Consistency Consistency `json:"consistency"`
	// Revision is the revision of the shard, not of the key. For a list that covers several shards, Revision is the sum
	// of their revisions.
	Revision uint64 `json:"revision,string"`
}

// A Holder describes a session that holds a key.
type Holder struct {
	// SessionID identifies the holder's session.
	SessionID string `json:"session_id"`
	// Owner is the holder's name, such as HOST:PID, or empty if the session has no owner name.
	Owner string `json:"owner"`
	// Epoch is the epoch of the holder's grant.
	Epoch uint64 `json:"epoch,string"`
	// Shared reports whether the lock is held in shared mode.
	Shared bool `json:"shared"`
	// Incarnation identifies the holder's process or container, if the session was opened with such a name.
	Incarnation string `json:"incarnation"`
	// HeldMs is how long the key has been held, in milliseconds.
	HeldMs int64 `json:"held_ms"`
	// Standing is the state of the holder's session: "live", "ending" or "quarantined".
	Standing string `json:"standing"`
}

// A Waiter describes a session in the cluster's queue for a key.
type Waiter struct {
	// SessionID identifies the waiter's session.
	SessionID string `json:"session_id"`
	// Owner is the waiter's name, or empty if the session has no owner name.
	Owner string `json:"owner"`
	// Shared reports whether the waiter requested shared mode.
	Shared bool `json:"shared"`
	// WaitedMs is how long the wait has lasted, in milliseconds.
	WaitedMs int64 `json:"waited_ms"`
}

// A Transition is the start or the end of a grant.
type Transition struct {
	// What is "granted", "released", "downgraded", "forced" or "session_ended".
	What string `json:"what"`
	// Cause is the reason why the session ended, such as "expired".
	Cause string `json:"cause"`
	// SessionID identifies the holder's session.
	SessionID string `json:"session_id"`
	// Owner is the holder's name, if the cluster still knows it.
	Owner string `json:"owner"`
	// Epoch is the epoch of the grant.
	Epoch uint64 `json:"epoch,string"`
	// AgoMs is the time since the transition, in milliseconds.
	AgoMs int64 `json:"ago_ms"`
	// By names the operator who ended the grant or its session, if an operator did.
	By string `json:"by"`
	// Reason is the reason that the operator gave.
	Reason string `json:"reason"`
}

// A Description is the state of a lock, an election or a job, as returned by [Reader.Describe].
type Description struct {
	AsOf
	// Class is the kind of key, such as "fenced", "advisory" or "election". Class is empty if the cluster has no record
	// of the key.
	Class string `json:"class"`
	// Resource is the resource that the key protects, or empty if there is none.
	Resource string `json:"resource"`
	// Epoch is the epoch of the key's most recent grant.
	Epoch uint64 `json:"epoch,string"`
	// Holding is the number of holders.
	Holding int `json:"holding"`
	// Holders lists the first 100 holders.
	Holders []Holder `json:"holders"`
	// Waiting is the number of waiters in the cluster's queue. Callers that are still queued inside a client are not
	// counted.
	Waiting int `json:"waiting"`
	// Waiters lists the first 100 waiters.
	Waiters []Waiter `json:"waiters"`
	// Transitions lists the last 8 transitions, newest first.
	Transitions []Transition `json:"transitions"`
	// Value is the leader's value, for an election.
	Value string `json:"value"`
}

// A Leader describes the leader of an election.
type Leader struct {
	AsOf
	// SessionID identifies the leader's session.
	SessionID string `json:"session_id"`
	// Owner is the leader's name, such as HOST:PID, or empty if the session has no owner name.
	Owner string `json:"owner"`
	// Epoch is the epoch of the leadership. Each new leader has a higher epoch.
	Epoch uint64 `json:"epoch,string"`
	// Value is the value that the leader has published, such as its address.
	Value string `json:"value"`
	// Standing is the state of the leader's session: "live", "ending" or "quarantined". Only [Reader.Leader] sets it.
	Standing string `json:"standing"`
}

// An Item is a lasting (persistent) or ephemeral key with its value.
type Item struct {
	AsOf
	// Key is the name of the key.
	Key string `json:"key"`
	// Value is the key's value, which can contain any bytes.
	Value string `json:"value"`
	// SessionID identifies the session that owns an ephemeral key. For a lasting key, SessionID is "0-0".
	SessionID string `json:"session_id"`
	// Owner is the owner name of an ephemeral key's session, or of a lasting key's last writer.
	Owner string `json:"owner"`
	// Created is the revision at which the key was created.
	Created uint64 `json:"created,string"`
	// Modified is the revision of the key's last change. Pass it to [IfRevision] for a compare-and-set.
	Modified uint64 `json:"modified,string"`
	// Lasting is true for a lasting key, and false for an ephemeral key.
	Lasting bool `json:"lasting"`
	// Ending is true if the key's session has ended, so that the key is about to be deleted.
	Ending bool `json:"ending"`
}

// A Note is a value that the holder of a key has saved for later holders with [Grant.SetNote].
type Note struct {
	AsOf
	// Epoch is the epoch of the grant that wrote the note.
	Epoch uint64 `json:"epoch,string"`
	// Value is the content of the note.
	Value string `json:"value"`
}

// A SlotRun describes the latest run of one of a job's slots.
type SlotRun struct {
	AsOf
	// Slot is the name of the slot.
	Slot string `json:"slot"`
	// State is "running", "done", "failed" or "lost". A lost run ended without a result.
	State string `json:"state"`
	// Status is the exit status of a run that is done or failed. Status 0 means success.
	Status int `json:"status"`
	// Tries is the number of attempts that the slot has used.
	Tries int `json:"tries"`
	// Epoch is the epoch of the run's grant.
	Epoch uint64 `json:"epoch,string"`
	// Owner is the name of the client that started the run.
	Owner string `json:"owner"`
	// Time is when the run ended, or when it started if it is still running.
	Time time.Time `json:"time"`
	// AgoMs is how long ago Time was when the run was read, in milliseconds.
	AgoMs int64 `json:"ago_ms"`
	// Key is the name of the job.
	Key string `json:"key"`
}

type wireNote struct {
	Note
	Hex hexBytes `json:"value_hex"`
}

func (w wireNote) public() Note {
	w.Value += string(w.Hex)
	return w.Note
}

type wireItem struct {
	Item
	Hex hexBytes `json:"value_hex"`
}

func (w wireItem) public(asOf AsOf) Item {
	w.AsOf, w.Value = asOf, w.Value+string(w.Hex)
	return w.Item
}

// Describe returns the holders of a lock, an election or a job, and the number of waiters. An unknown key is not an
// error: the result then has an empty [Description.Class].
func (r Reader) Describe(ctx context.Context, key string) (Description, error) {
	answer, err := read[struct {
		Description
		Hex hexBytes `json:"value_hex"`
	}](ctx, r, keyed("/v1/locks/describe", key))
	answer.Value += string(answer.Hex)
	return answer.Description, err
}

// IsLocked reports whether any caller in any process holds the key. The result can already be out of date when IsLocked
// returns.
func (r Reader) IsLocked(ctx context.Context, key string) (bool, error) {
	state, err := r.Describe(ctx, key)
	return state.Holding > 0, err
}

// Leader returns the current leader of an election. The error matches [ErrNotFound] if the election has no leader.
func (r Reader) Leader(ctx context.Context, key string) (Leader, error) {
	answer, err := read[struct {
		AsOf
		Found *struct {
			Leader
			Hex hexBytes `json:"value_hex"`
		} `json:"leader"`
	}](ctx, r, keyed("/v1/elections/leader", key))
	if err != nil || answer.Found == nil {
		return Leader{AsOf: answer.AsOf}, notFound(err, "leader of", key)
	}
	leader := answer.Found.Leader
	leader.AsOf, leader.Value = answer.AsOf, leader.Value+string(answer.Found.Hex)
	return leader, nil
}

// Get returns a lasting or ephemeral key. The error matches [ErrNotFound] if the key does not exist.
func (r Reader) Get(ctx context.Context, key string) (Item, error) {
	answer, err := read[struct {
		AsOf
		Found *wireItem `json:"item"`
	}](ctx, r, keyed("/v1/keys/get", key))
	if err != nil || answer.Found == nil {
		return Item{AsOf: answer.AsOf}, notFound(err, "key", key)
	}
	return answer.Found.public(answer.AsOf), nil
}

// Note returns the note that a holder has saved for the key. The error matches [ErrNotFound] if the key has no note.
func (r Reader) Note(ctx context.Context, key string) (Note, error) {
	answer, err := read[struct {
		AsOf
		Found *wireNote `json:"note"`
	}](ctx, r, keyed("/v1/notes/get", key))
	if err != nil || answer.Found == nil {
		return Note{AsOf: answer.AsOf}, notFound(err, "note on", key)
	}
	answer.Found.AsOf = answer.AsOf
	return answer.Found.public(), nil
}

// Runs returns an iterator over the latest run of each slot that the cluster has recorded for a job, newest first. The
// iteration stops after an error.
func (r Reader) Runs(ctx context.Context, key string) iter.Seq2[SlotRun, error] {
	return func(yield func(SlotRun, error) bool) {
		name := func(run SlotRun) string { return strconv.FormatUint(run.Epoch, 10) }
		for page, err := range pages(ctx, r, keyed("/v1/jobs/runs", key), name) {
			if err != nil {
				yield(SlotRun{}, err)
				return
			}
			for _, run := range page.Items {
				if run.AsOf = page.AsOf; !yield(run, nil) {
					return
				}
			}
		}
	}
}

func notFound(err error, what, key string) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: there is no %s %q", ErrNotFound, what, unhinted(key))
}

// keyed returns a request about one key.
func keyed(path, key string) request {
	return request{path: path, fields: &fields{Key: new(text(key))}, key: key}
}

// read sends a read with the other calls of its shard, or with the lists. A stale read needs no leader, so it must not
// wait with calls that do.
func read[T any](ctx context.Context, reader Reader, r request) (none T, err error) {
	c := reader.client
	if err := c.checkFixtures(); err != nil {
		return none, err
	}
	ctx, cancel := c.patient(ctx, false)
	defer cancel()
	in := c.lists
	if !r.isList && reader.consistency != Stale {
		if in, err = c.laneOf(ctx, r.key, c.lanes, batchCallsMax); err != nil {
			return none, err
		}
	}
	r.fields.Consistency, r.isRead, r.isHasty = new(text(reader.consistency)), true, true
	return askFor[T](ctx, c.proxies, in, r)
}

type listPage[T any] struct {
	AsOf
	Items []T  `json:"items"`
	More  bool `json:"more"`
}

// pages yields the pages of a list. The next page follows the name of the last item.
func pages[T any](ctx context.Context, r Reader, list request, name func(T) string) iter.Seq2[listPage[T], error] {
	return func(yield func(listPage[T], error) bool) {
		next := list
		next.fields = new(*list.fields) // The iterator can run again.
		for next.fields.Limit = 1000; ; {
			page, err := read[listPage[T]](ctx, r, next)
			if !yield(page, err) || err != nil || !page.More {
				return
			}
			if len(page.Items) > 0 {
				next.fields.After = text(name(page.Items[len(page.Items)-1]))
			}
		}
	}
}
