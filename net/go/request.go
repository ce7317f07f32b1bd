package palisade

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"net/http"
	"time"
)

// How long an answer may take, beyond the wait that was asked for, before the next route is tried too.
const answerTime = 5 * time.Second

// The paths whose answers or connections are treated specially.
const (
	openPath      = "/v1/sessions/open"
	renewPath     = "/v1/sessions/renew"
	tiePath       = "/v1/sessions/tie"
	releasePath   = "/v1/release"
	acquirePath   = "/v1/locks/acquire"
	sharePath     = "/v1/pools/share"
	campaignPath  = "/v1/elections/campaign"
	oncePath      = "/v1/jobs/once"
	finishPath    = "/v1/jobs/finish"
	writePath     = "/v1/keys/write"
	clusterIDPath = "/v1/cluster/id"
	batchPath     = "/v1/batch"
	waitPath      = "/v1/wait"
	watchPath     = "/v1/watch"
)

// The most bytes that an answer can have.
const (
	answerBytesMax = 256 << 10 // A grant has a note, each byte of which can take six.
	readBytesMax   = 4 << 20
	listBytesMax   = 64 << 20
)

// A request says what to send, and how long to keep trying. It does not change once it has been sent.
type request struct {
	path    string
	fields  *fields       // Nil if there are none.
	options *LockOptions  // Of a claim for a lock, which has no fields.
	body    []byte        // JSON, as it is sent.
	session *session      // If set: its handle is sent, and status 410 ends it.
	ticket  uint64        // Is sent unless it is 0.
	wait    time.Duration // How long a proxy may hold the request. Is sent unless it is 0.
	// The key of a claim, or that which decides the shard of a read or a write.
	key string
	// If set: the value of the header Palisade-Job. Such a call must not go in a batch.
	job string

	isClaim, isPool, isRead, isList bool

	closing <-chan struct{} // Of a claim: closed when a close ends it. Other calls go on while Close waits for blocks.

	isHasty       bool // It fails as soon as all URLs lead to other clusters than the pin.
	insists       bool // Only a success or status 410 ends it.
	isOptional    bool // Its caller has another way, so it ends as soon as it is turned away.
	outlastsToken bool // Status 401 does not end it.
	isOverheld    bool // Of a release: the longest hold is over.

	parts  []*request                // The calls of a batch, or the claims of a wait by rising ticket.
	decode func([]byte) (any, error) // If set: makes the result of a success.

	onTicket func(uint64) // If set: gets each ticket of a write before that ticket is sent.

	lease   func() time.Duration // If a lease depends on the request: how much of the lease is left.
	due     func() time.Duration // If set: no attempt is sent before this time.
	failing func() bool          // If set: replaces the warning that all routes have failed. Repeats until true.
	// If set: takes each success, with the time when its attempt was sent, and the request goes on.
	repeat func(answer reply, sent time.Duration)
}

func decode[T any](body []byte) (any, error) {
	var result T
	err := unmarshal(body, &result)
	return result, err
}

// encode sets the body of any request but a batch. It fails only if a text is not UTF-8.
func (r *request) encode() error {
	// Package json pays for each field that it omits, so locks and releases do without the long type fields.
	type common struct {
		Session  string   `json:"session,omitzero"`
		Ticket   uint64   `json:"ticket,omitzero"`
		Overheld bool     `json:"overheld,omitzero"`
		WaitMs   int64    `json:"wait_ms,omitzero"`
		Tickets  []uint64 `json:"tickets,omitempty"`
	}
	rest := &common{Ticket: r.ticket, Overheld: r.isOverheld, WaitMs: r.wait.Milliseconds()}
	if r.session != nil {
		rest.Session = r.session.handle
	}
	for _, part := range r.parts {
		rest.Tickets = append(rest.Tickets, part.ticket)
	}
	var body any = rest
	if o := r.options; o != nil {
		body = &struct {
			Key        string `json:"key"` // inSession has checked it.
			Resource   text   `json:"resource,omitzero"`
			Advisory   bool   `json:"advisory,omitzero"`
			Shared     bool   `json:"shared,omitzero"`
			Of         int    `json:"of,omitzero"`
			Quarantine bool   `json:"quarantine,omitzero"`
			*common
		}{r.key, text(o.Resource), o.Advisory, o.Shared, o.Of, o.Quarantine, rest}
	} else if r.fields != nil {
		body = &struct {
			*fields
			*common
		}{r.fields, rest}
	}
	var err error
	r.body, err = json.Marshal(body)
	return cmp.Or(errors.Unwrap(err), err)
}

// size is at least the number of bytes that a call adds to a batch.
func (r *request) size() int {
	const frame = 32 // Names and brackets.
	return frame + len(r.path) + len(r.body)
}

// answerSize is the most bytes that a real answer can have.
func (r *request) answerSize() int {
	switch {
	case r.isList:
		return listBytesMax
	case r.isRead:
		return readBytesMax
	}
	size := 0
	for _, part := range r.parts {
		size = min(size+part.answerSize(), batchAnswerBytesMax)
	}
	return max(size, answerBytesMax)
}

// interval is how long an attempt may be unanswered before another is started.
func (r *request) interval() time.Duration {
	if r.lease == nil {
		return r.wait + answerTime
	}
	return min(max(r.lease()/6, 50*time.Millisecond), 3*time.Second)
}

// limit shortens a pause that would endanger the lease.
func (r *request) limit(pause time.Duration) time.Duration {
	if r.lease == nil {
		return pause
	}
	return min(pause, max(r.lease()/3, 10*time.Millisecond))
}

// isSettledBy tells whether the outcome of an attempt is the answer to the request, and not a failure of the route.
func (r *request) isSettledBy(err error) bool {
	_, isMixture := err.(mixture)
	return err == nil || isMixture || (r.isOptional && isTurnedAway(err)) ||
		(isFinal(err) && (!r.insists || hasStatus(err, http.StatusGone)))
}
