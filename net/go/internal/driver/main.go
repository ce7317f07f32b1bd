// Driver lets the conformance suite steer a client: it runs one JSON command for each line of its input, all at the
// same time, and answers each by one line.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"strconv"
	"sync"
	"time"

	"palisade.invalid/palisade"
)

type command struct {
	ID        int64             `json:"id"`
	Op        string            `json:"op"`
	TTLMs     int64             `json:"ttl_ms"`
	Owner     string            `json:"owner"`
	Tied      bool              `json:"tied"`
	ClusterID string            `json:"cluster_id"`
	GraceMs   *int64            `json:"close_grace_ms"`
	Name      string            `json:"name"`
	Key       string            `json:"key"`
	Shared    bool              `json:"shared"`
	Of        int               `json:"of"`
	TimeoutMs *int64            `json:"timeout_ms"`
	Value     *string           `json:"value"`
	Slot      string            `json:"slot"`
	Schedule  string            `json:"schedule"`
	Zone      string            `json:"zone"`
	PauseMs   int64             `json:"retry_after_ms"`
	Fail      bool              `json:"fail"`
	Stop      bool              `json:"stop"`
	Tries     uint16            `json:"tries"`
	Prefix    string            `json:"prefix"`
	Equal     map[string]string `json:"equal"`

	Set        map[string]string `json:"set"`
	Delete     []string          `json:"delete"`
	IfRevision map[string]string `json:"if_revision"`
	IfHeld     string            `json:"if_held"`
	IfFence    string            `json:"if_fence"`
	Times      int               `json:"times"`
	Keys       []string          `json:"keys"`
	Quarantine bool              `json:"quarantine"`
	Blind      bool              `json:"blind"`
	Detach     bool              `json:"detach"`
	MaxHoldMs  int64             `json:"max_hold_ms"`

	Caller    string `json:"caller"`
	Reentrant *bool  `json:"reentrant"`
	Resource  string `json:"resource"`
	OnLost    string `json:"on_lost"`
	Work      string `json:"work"`
	How       string `json:"how"`
	Callers   int    `json:"callers"`
	Calls     int    `json:"calls"`
	What      string `json:"what"`
	Cursor    string `json:"cursor"`
	Count     int    `json:"count"`
}

func (c command) maxHold() time.Duration { return time.Duration(c.MaxHoldMs) * time.Millisecond }

// wait is 0 if the command has no timeout.
func (c command) wait() time.Duration {
	if c.TimeoutMs == nil {
		return 0
	}
	return time.Duration(*c.TimeoutMs) * time.Millisecond
}

// value is empty if the command has none.
func (c command) value() string {
	if c.Value == nil {
		return ""
	}
	return *c.Value
}

type result map[string]any

// A thing is what a name stands for: a claim, a key or a stream.
type thing struct {
	op      string // The command that made it.
	ctx     context.Context
	cancel  context.CancelFunc
	caller  *caller       // Nil unless the command names one.
	settled chan struct{} // Closed when the next fields are set.
	hold    hold
	lock    *palisade.Lock
	grant   *palisade.Grant
	release func(context.Context) error
	setNote func(context.Context, string) error
	publish func(context.Context, string) error

	stream
}

// A hold is one key or several.
type hold interface {
	Context() context.Context
	Remaining() time.Duration
}

type driver struct {
	client  *palisade.Client
	things  map[string]*thing
	callers map[string]*caller
	output  sync.Mutex
}

func main() {
	d := &driver{things: map[string]*thing{}, callers: map[string]*caller{}}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var c command
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			log.Fatal(err)
		}
		d.start(c)
	}
	if d.client != nil {
		d.releaseAll()
		if err := d.client.Close(); err != nil {
			log.Print(err)
		}
	}
}

// releaseAll does what the deferred calls of a program would do before it closes the client.
func (d *driver) releaseAll() {
	unawaited, cancel := context.WithCancel(context.Background())
	cancel()
	for _, t := range d.things {
		select {
		case <-t.settled:
			if t.release != nil {
				_ = t.release(unawaited)
			}
		default:
		}
		t.cancel()
	}
}

// start binds the command's name in the order of the lines, and runs the rest beside the other commands.
func (d *driver) start(c command) {
	var err error
	switch c.Op {
	case "client":
		ttl := time.Duration(c.TTLMs) * time.Millisecond
		config := palisade.Config{TTL: ttl, Owner: c.Owner, Tied: c.Tied, ClusterID: c.ClusterID}
		if c.GraceMs != nil {
			config.CloseGrace = cmp.Or(time.Duration(*c.GraceMs)*time.Millisecond, -1)
		}
		d.client, err = palisade.New(config)
		d.answer(c, nil, err)
		return
	case "lock", "lock_all", "nest", "elect", "put", "follow", "lead", "observe", "wrap", "job", "watch":
		t := &thing{op: c.Op, settled: make(chan struct{}), stream: stream{changed: make(chan struct{})}}
		if c.Op == "lead" || c.Op == "wrap" || c.Op == "job" {
			t.ended = make(chan struct{})
		}
		parent := context.Background()
		if c.Caller != "" {
			t.caller = cmp.Or(d.callers[c.Caller], &caller{})
			d.callers[c.Caller], parent = t.caller, t.caller.context()
		}
		t.ctx, t.cancel = context.WithCancel(parent)
		d.things[c.Name] = t
	}
	name := cmp.Or(c.Name, c.IfHeld)
	client, t := d.client, d.things[name]
	if client == nil || (t == nil && name != "") {
		d.answer(c, nil, fmt.Errorf("there is no client, or nothing has the name %q", name))
		return
	}
	go func() {
		r, err := run(client, t, c)
		d.answer(c, r, err)
	}()
}

func (d *driver) answer(c command, r result, err error) {
	line := result{"id": c.ID}
	if err != nil {
		r = result{"error": kind(err), "message": err.Error(), "unknown": errors.Is(err, palisade.ErrUnknownOutcome)}
	}
	maps.Copy(line, r)
	d.output.Lock()
	defer d.output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func kind(err error) string {
	switch {
	case errors.Is(err, palisade.ErrBusy):
		return "busy"
	case errors.Is(err, palisade.ErrLost):
		return "lost"
	case errors.Is(err, palisade.ErrConflict):
		return "conflict"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, palisade.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return "unavailable"
	case errors.Is(err, palisade.ErrNotAllowed):
		return "not_allowed"
	case errors.Is(err, palisade.ErrUnauthenticated):
		return "unauthenticated"
	}
	return "other"
}

func run(client *palisade.Client, t *thing, c command) (result, error) {
	ctx := context.Background()
	switch c.Op {
	case "lock", "lock_all", "elect", "put":
		defer close(t.settled)
		r, err := t.acquire(client, c)
		if err == nil {
			t.caller.enter(t.hold)
			t.onLost(c.OnLost)
		}
		return r, err
	case "nest":
		return nil, nest(t.ctx, client, c.Keys, c.Of, c.Detach)
	case "cancel":
		if t.cancel(); t.op == "lead" {
			<-t.ended
		}
		return nil, nil
	case "write":
		return write(client, t, c)
	case "item":
		return item(client, c.Key)
	case "increment":
		return increment(client, c)
	case "is_locked":
		locked, err := client.IsLocked(ctx, c.Key)
		return result{"locked": locked}, err
	case "contend":
		return contend(client, c), nil
	case "read":
		return read(client, c)
	case "watch":
		go t.watch(client, c)
		return nil, nil
	case "events":
		return t.awaitEvents(c.Count)
	case "views":
		return t.allViews(), nil
	case "lead", "wrap", "job":
		go t.work(client, c)
		return nil, nil
	case "told":
		return nil, t.await(func() bool { return t.isTold })
	case "finish":
		t.finish(c.How)
		return nil, nil
	case "ended":
		<-t.ended
		return nil, t.broken
	case "led":
		return t.awaitLed(c.Times)
	case "observe":
		go t.observe(client, c.Key)
		return nil, nil
	case "observed":
		return nil, t.awaitLeader(c.Value)
	case "leader":
		leader, err := client.Leader(ctx, c.Key)
		return value(leader.Value, err)
	case "get":
		item, err := client.Get(ctx, c.Key)
		return value(item.Value, err)
	case "once":
		return once(client, c)
	case "follow":
		go t.follow(client, c.Prefix)
		return nil, nil
	case "members":
		return nil, t.awaitMembers(c.Equal)
	case "close":
		return nil, client.Close()
	case "valid", "fence", "grant", "await_lost", "release", "set_note", "proclaim":
		<-t.settled
		return t.use(c)
	}
	return nil, fmt.Errorf("there is no op %q", c.Op)
}

func nest(ctx context.Context, client *palisade.Client, keys []string, of int, detach bool) error {
	if len(keys) == 0 {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	options, rest := palisade.LockOptions{Resource: "test://" + keys[0], Of: of}, keys[1:]
	return client.WithLock(ctx, keys[0], options, func(ctx context.Context, _ *palisade.Lock) error {
		if detach {
			go nest(ctx, client, rest, of, false)
			rest = nil
		}
		return nest(ctx, client, rest, of, false)
	})
}

func value(text string, err error) (result, error) {
	if errors.Is(err, palisade.ErrNotFound) {
		return result{"value": nil}, nil
	}
	return result{"value": text}, err
}

func once(client *palisade.Client, c command) (result, error) {
	failure := errors.New("the body fails")
	job := palisade.Job{Key: c.Key, Slot: c.Slot, Schedule: c.Schedule, Zone: c.Zone, Tries: c.Tries}
	job.RetryAfter = time.Duration(c.PauseMs) * time.Millisecond
	ctx, shutDown := context.WithCancel(context.Background())
	defer shutDown()
	ran, err := client.Once(ctx, job, func(context.Context, *palisade.Run) error {
		if c.Stop {
			shutDown()
		}
		if c.Fail || c.Stop {
			return failure
		}
		return nil
	})
	if err == failure {
		err = nil
	}
	return result{"ran": ran}, err
}

func (t *thing) acquire(client *palisade.Client, c command) (result, error) {
	ctx, take, takeAll := t.ctx, client.Lock, client.LockAll
	isReentrant := c.Caller != "" && (c.Reentrant == nil || *c.Reentrant)
	if c.TimeoutMs != nil && *c.TimeoutMs == 0 {
		take, takeAll = client.TryLock, client.TryLockAll
	}
	var grant *palisade.Grant
	r := result{"note": nil, "place": nil}
	switch c.Op {
	case "put":
		registration, err := client.Register(ctx, c.Key, c.value())
		if err == nil {
			t.hold, t.release, t.publish = registration.Hold, registration.Delete, registration.Set
		}
		return nil, err
	case "lock_all":
		set := palisade.LockSet{
			Resources: map[string]string{}, Shared: c.Shared,
			MaxHold: c.maxHold(), Wait: c.wait(), Reentrant: isReentrant,
		}
		for _, key := range c.Keys {
			set.Resources[key] = cmp.Or(c.Resource, "test://"+key)
		}
		locks, err := takeAll(ctx, set)
		if err != nil {
			return nil, err
		}
		fences := map[string]string{}
		for key, lock := range locks.ByKey {
			fences[key] = lock.Fence
		}
		t.hold, t.release = locks, locks.Unlock
		return result{"fences": fences}, nil
	case "elect":
		options := palisade.CampaignOptions{MaxHold: c.maxHold(), Wait: c.wait()}
		leadership, err := client.CampaignWith(ctx, c.Key, c.value(), options)
		if err != nil {
			return nil, err
		}
		grant, t.release, t.publish = leadership.Grant, leadership.Resign, leadership.Proclaim
	default:
		options := palisade.LockOptions{
			Resource: "test://" + c.Key, Shared: c.Shared, Of: c.Of, Quarantine: c.Quarantine,
			MaxHold: c.maxHold(), Wait: c.wait(), Reentrant: isReentrant,
		}
		lock, err := take(ctx, c.Key, options)
		if err != nil {
			return nil, err
		}
		grant, t.lock, t.release = lock.Grant, lock, lock.Unlock
		if c.Of != 0 {
			r["place"] = lock.Place
		}
	}
	t.hold, t.grant, t.setNote = grant.Hold, grant, grant.SetNote
	r["fence"], r["epoch"] = grant.Fence, strconv.FormatUint(grant.Epoch, 10)
	if grant.Note != "" {
		r["note"] = grant.Note
	}
	return r, nil
}

func (t *thing) use(c command) (result, error) {
	ctx := context.Background()
	switch {
	case t.hold == nil:
	case c.Op == "valid":
		left := t.hold.Remaining()
		return result{"valid": left > 0, "remaining_ms": left.Milliseconds()}, nil
	case c.Op == "await_lost":
		<-t.hold.Context().Done()
		if cause := context.Cause(t.hold.Context()); !errors.Is(cause, palisade.ErrLost) {
			return nil, cause
		}
		return nil, nil
	case c.Op == "fence" && t.grant != nil:
		return result{"fence": t.grant.Fence}, t.grant.Err()
	case c.Op == "grant" && t.lock != nil:
		return result{"result": recordOfLock(t.lock)}, nil
	case c.Op == "release":
		t.caller.leave(t.hold)
		return nil, t.release(ctx)
	case c.Op == "set_note" && t.setNote != nil:
		return nil, t.setNote(ctx, c.value())
	case c.Op == "proclaim" && t.publish != nil:
		return nil, t.publish(ctx, c.value())
	}
	return nil, fmt.Errorf("%q holds nothing that can %s", c.Name, c.Op)
}
