package palisade

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"
)

// Consistency says how new the answer to a read must be.
type Consistency string

const (
	// Linearizable shows all that was acknowledged before the read.
	Linearizable Consistency = "linearizable"
	// ByLease is linearizable if the clocks of the nodes can be trusted.
	ByLease Consistency = "lease"
	// Stale may be out of date, and needs no leader.
	Stale Consistency = "stale"
)

// A Reader reads at one consistency. Reads need no session.
type Reader struct {
	client      *Client
	consistency Consistency
}

// Read returns a reader. The client's own reads are linearizable.
func (c *Client) Read(consistency Consistency) Reader {
	return Reader{c, consistency}
}

// AsOf tells which state an answer describes. It is also set beside [ErrNotFound].
type AsOf struct {
	Consistency Consistency `json:"consistency"`
	Revision    uint64      `json:"revision,string"`
}

// A Holder is a session that holds a key.
type Holder struct {
	SessionID string `json:"session_id"`
	Owner     string `json:"owner"`
	Epoch     uint64 `json:"epoch,string"`
	Shared    bool   `json:"shared"`
}

// A Description tells who holds a lock, an election or a job, and how many wait.
type Description struct {
	AsOf
	Class    string   `json:"class"` // Empty if the key has no record.
	Resource string   `json:"resource"`
	Epoch    uint64   `json:"epoch,string"`
	Holding  int      `json:"holding"`
	Holders  []Holder `json:"holders"`
	Waiting  int      `json:"waiting"`
}

// A Leader leads an election.
type Leader struct {
	AsOf
	SessionID string `json:"session_id"`
	Owner     string `json:"owner"`
	Epoch     uint64 `json:"epoch,string"`
	Value     string `json:"value"`
}

// An Item is a lasting or an ephemeral key.
type Item struct {
	AsOf
	Key       string `json:"key"`
	Value     string `json:"value"`
	SessionID string `json:"session_id"`
	Owner     string `json:"owner"`
	Created   uint64 `json:"created,string"`  // A revision.
	Modified  uint64 `json:"modified,string"` // A revision.
	// Lasting says that the key outlives sessions. Its Owner is then that of its last writer.
	Lasting bool `json:"lasting"`
}

// A Note is what the holder with this epoch has left.
type Note struct {
	AsOf
	Epoch uint64 `json:"epoch,string"`
	Value string `json:"value"`
}

// A SlotRun is the last run of a slot.
type SlotRun struct {
	AsOf
	Slot   string `json:"slot"`
	State  string `json:"state"` // running, done, failed or lost.
	Status int    `json:"status"`
	Tries  int    `json:"tries"`
	Epoch  uint64 `json:"epoch,string"`
	Owner  string `json:"owner"`
	// Time is when it ended, or when it began if it still runs.
	Time time.Time `json:"time"`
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

// Describe tells the state of a lock, an election or a job.
func (r Reader) Describe(ctx context.Context, key string) (Description, error) {
	return read[Description](ctx, r, keyed("/v1/locks/describe", key))
}

// IsLocked tells whether anybody holds the key.
func (r Reader) IsLocked(ctx context.Context, key string) (bool, error) {
	state, err := r.Describe(ctx, key)
	return state.Holding > 0, err
}

// Leader returns the leader of an election, or [ErrNotFound].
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

// Get returns a lasting or an ephemeral key, or [ErrNotFound].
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

// Note returns the note of a key, or [ErrNotFound].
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

// List yields the lasting and ephemeral keys with a prefix, in order. Each 1,000 of them are a read of their own.
func (r Reader) List(ctx context.Context, prefix string) iter.Seq2[Item, error] {
	content := fields{}.with("prefix", prefix)
	list := request{path: "/v1/keys/list", fields: content, key: cmp.Or(prefix, anyKey), isList: true}
	return pages(ctx, r, list, func(w wireItem, asOf AsOf) (Item, string) {
		return w.public(asOf), w.Key
	})
}

// Runs yields the slots of a job that are on record, newest first.
func (r Reader) Runs(ctx context.Context, key string) iter.Seq2[SlotRun, error] {
	return pages(ctx, r, keyed("/v1/jobs/runs", key), func(run SlotRun, asOf AsOf) (SlotRun, string) {
		run.AsOf = asOf
		return run, strconv.FormatUint(run.Epoch, 10)
	})
}

func notFound(err error, what, key string) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("%w: there is no %s %q", ErrNotFound, what, key)
}

// keyed returns a request about one key.
func keyed(path, key string) request {
	return request{path: path, fields: fields{}.with("key", key), key: key}
}

// read sends a read with the other calls of its shard, or with the lists. A stale read needs no leader, so it must not
// wait with calls that do.
func read[T any](ctx context.Context, reader Reader, r request) (none T, _ error) {
	c := reader.client
	ctx, cancel := c.patient(ctx, false)
	defer cancel()
	in := c.lists
	if !r.isList && reader.consistency != Stale {
		at, err := c.shardOf(ctx, r.key)
		if err != nil {
			return none, err
		}
		c.mu.Lock()
		in = c.laneLocked(at)
		c.mu.Unlock()
	}
	r.fields, r.isRead, r.isHasty = r.fields.with("consistency", string(reader.consistency)), true, true
	return askFor[T](ctx, c.proxies, in, r)
}

// pages yields the items of a list. convert also returns the name that the next page follows.
func pages[W, T any](
	ctx context.Context, r Reader, list request, convert func(W, AsOf) (T, string),
) iter.Seq2[T, error] {
	list.fields = list.fields.with("limit", 1000)
	list.fields.text = slices.Clip(list.fields.text) // So each page adds to a copy.
	return func(yield func(T, error) bool) {
		var item T
		var after string
		for next := list; ; next.fields = list.fields.with("after", after) {
			page, err := read[struct {
				AsOf
				Items []W  `json:"items"`
				More  bool `json:"more"`
			}](ctx, r, next)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, wire := range page.Items {
				if item, after = convert(wire, page.AsOf); !yield(item, nil) {
					return
				}
			}
			if !page.More {
				return
			}
		}
	}
}
