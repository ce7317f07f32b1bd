package palisade

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// A Grant is one acquisition of a key by this client. [Lock], [Leadership] and [Run] all embed a Grant. The fields keep
// their values after the grant has ended, so use [Hold.Err] to check that the grant is still valid.
type Grant struct {
	// Hold provides a context that ends when the grant is lost or released.
	*Hold
	// Key is the key that was granted.
	Key string
	// Fence is the fencing token, an ASCII string of the form key@epoch/barrier. Send the fence with every write to the
	// protected resource.
	Fence string
	// Epoch and Barrier are the two numbers in the fence. The epoch increases with every grant of the key. Every grant
	// whose epoch is lower than the barrier has ended.
	Epoch, Barrier uint64
	// Cluster is the ID of the cluster that gave the grant, as 16 hexadecimal digits. A takeover names this ID.
	Cluster string
	// Signature proves that the cluster issued the fence. Signature is empty unless the cluster signs fences.
	Signature string
	// Note is the value that an earlier holder saved, or empty if there is none. This field shows the note at the time
	// of the grant, and [Grant.SetNote] does not update the field.
	Note string
	// NoteEpoch is the epoch of the grant that saved Note, or 0 if there is no note.
	NoteEpoch uint64
	// PoolSize is the actual size of the pool if that size differs from [LockOptions.Of], and otherwise 0.
	PoolSize int
	// Conflict names another key that protects the same resource, if the proxy knew of one at the time of the grant.
	// Otherwise, Conflict is nil.
	Conflict *ResourceConflict

	ticket  uint64
	place   int
	options *LockOptions // Nil unless it is a lock.
	isDealt bool         // It is a place of [Client.Share].
}

// SetNote saves a value of at most 16 KiB for later holders of the key, who receive the value in [Grant.Note]. An empty
// value removes the note. The holder of a shared lock cannot set the note. The error matches [ErrLost] if the grant has
// been lost.
func (g *Grant) SetNote(ctx context.Context, note string) error {
	return g.writeWhileValid(ctx, "/v1/notes/set", &fields{Holds: g.ticket, value: valueOf(note)})
}

// A wish is what a caller asks for, in whichever session.
type wish struct {
	path, key        string
	fields           *fields      // Nil for a lock.
	options          *LockOptions // Nil unless it is a lock.
	queues           bool
	stopping         context.Context // Ends when a close fails the call.
	until            time.Time       // If set: when the wait for another holder ends. Requests can go on.
	isShared, isPool bool
	holder           *Holder      // Who was last heard to hold the key.
	earlier          []*Grant     // What LockAll has acquired before this key.
	session          *session     // If set: the only session that may hold the key.
	outage           *outageWatch // Nil except for a job that waits.
	trace            *trace
}

// obtain asks until the key is granted. It returns no grant and no error for a slot that is done.
func (c *Client) obtain(ctx context.Context, w wish) (grant *Grant, err error) {
	if w.stopping.Err() != nil {
		return nil, ErrClosed
	}
	if w.session != nil {
		return w.claim(ctx, w.session, false)
	}
	if err := c.checkFixtures(); err != nil {
		return nil, err
	}
	// A job waits even for a cluster that has never answered, because its run would otherwise be lost.
	if w.outage == nil && (!w.queues || !w.until.IsZero()) {
		var cancel func()
		ctx, cancel = c.patientWithin(ctx, w.stopping, w.queues)
		defer cancel()
	}
	if w.queues && !w.until.IsZero() {
		var cancel func()
		ctx, cancel = untilGraceAfter(ctx, w.until)
		defer cancel()
	}
	err = c.inSession(ctx, w.stopping, w.key, w.queues, func(s *session) (err error) {
		grant, err = w.claim(ctx, s, w.queues && !w.isOver())
		if w.outage != nil && errors.Is(err, ErrLost) {
			w.holder = nil // If the wait ends before the cluster is back, the job is not known to be running.
		}
		return err
	})
	switch held := refused(err, "held"); {
	case err == nil || errors.Is(err, ErrGivenUp):
	case held != nil && !w.queues:
		return nil, &BusyError{Key: w.key, Holder: held.Holder}
	case held != nil:
		return nil, &BusyError{Key: w.key, Holder: held.Holder, cause: context.DeadlineExceeded}
	case w.holder != nil && (err == errWaitOver || ctx.Err() == context.DeadlineExceeded):
		return nil, &BusyError{Key: w.key, Holder: *w.holder, cause: context.DeadlineExceeded}
	}
	return grant, err
}

// claim waits for its turn, and asks for the key.
func (w *wish) claim(ctx context.Context, s *session, queues bool) (*Grant, error) {
	t := &turn{isShared: w.isShared || w.isPool, isReader: w.isShared && !w.isPool, deadline: w.end(ctx)}
	t.trace = w.trace
	s.queues.join(t, w.key, queues)
	grant, err := w.takeTurn(ctx, s, t, queues)
	if grant == nil {
		s.queues.leave(t)
	}
	return grant, err
}

// takeTurn waits for the turn, asks under a new ticket, and finishes that ticket unless it returns a grant.
func (w *wish) takeTurn(ctx context.Context, s *session, t *turn, queues bool) (*Grant, error) {
	c := &claim{shared: levels{hasQuarantine: w.options != nil && w.options.Quarantine}}
	if t.admitted != nil {
		w.explain(ctx, s, c, time.Now())
		defer s.client.explainer.forget(c)
		if grant, isOver, err := w.awaitTurn(ctx, s, t); isOver {
			if grant != nil {
				s.queues.leave(t) // The grant has a turn of its own.
			}
			return grant, err
		}
	}
	s.record(c, s.tickets.Add(1), w.key)
	answer, err := w.pursue(ctx, c, t, queues)
	if err == nil && answer.state == granted {
		c.turn.Store(t)
		answer.Cluster = s.client.proxies.grantingCluster()
		if err = c.Err(); err == nil {
			self := Holder{SessionID: s.id, Owner: s.client.owner, Epoch: answer.Epoch, Shared: w.isShared}
			s.queues.hold(t, self)
			c.isGiven.Store(true)
			answer.Hold, c.grants = &c.Hold, append(validGrants(ctx), &answer.Grant)
			return &answer.Grant, nil
		}
	}
	w.recall(s, t)
	held := refused(err, "held")
	if held != nil {
		s.queues.hear(t, held.Holder)
	}
	switch {
	case (err == nil || held != nil || refused(err, "ticket_finished") != nil) && c.Err() != errForced:
		s.forget(c.ticket)
	case w.path == oncePath && c.mayBeGranted && (s.hasLapsed() || errors.Is(err, ErrUnavailable) || err == ErrClosed):
		s.withdrawRun(c.ticket)
	default:
		c.stop(ErrReleased)
	}
	if err != nil || answer.state == slotDone {
		return nil, err
	}
	return nil, &givenUp{w.key, *answer.run}
}

// explain tells the explainer and the outage watch that the caller waits: in the local queue, or under the ticket of
// the claim.
func (w *wish) explain(ctx context.Context, s *session, c *claim, since time.Time) {
	if w.outage != nil {
		w.outage.queuedIn.Store(s)
	}
	if w.path != campaignPath {
		s.client.explainer.add(&waiter{
			claim: c, session: s, key: w.key, ticket: c.ticket, since: since,
			certain: w.earlier, possible: grantsOf(ctx),
		})
	}
}

// awaitTurn waits in the local queue, and tells whether the call is over without a claim of that turn.
func (w *wish) awaitTurn(ctx context.Context, s *session, t *turn) (grant *Grant, isOver bool, err error) {
	began := time.Now()
	for alarm, lead := w.alarm(ctx); ctx.Err() == nil; {
		select {
		case <-t.admitted:
			if ctx.Err() == nil {
				return nil, false, nil
			}
		case <-alarm:
			// Until now, the caller has waited for other callers, which says nothing about the cluster.
			began = time.Now()
			// Callers whose deadlines are close together share one inquiry.
			if w.recall(s, t); !s.queues.mayInquire(t, lead) && w.holder != nil {
				err = errWaitOver
			} else {
				grant, err = w.claim(ctx, s, false)
			}
			if err == nil || errors.Is(err, ErrGivenUp) || w.isOver() {
				return grant, true, err
			}
		case <-w.stopping.Done():
			return nil, true, ErrClosed
		case <-s.ctx.Done():
			w.recall(s, t)
			return nil, true, context.Cause(s.ctx)
		case <-ctx.Done():
		}
	}
	w.recall(s, t)
	if w.holder != nil {
		return nil, true, context.Cause(ctx)
	}
	return nil, true, s.client.proxies.unanswered(ctx, began)
}

// recall takes the latest holder that any caller has heard of. In an outage that says nothing about the key.
func (w *wish) recall(s *session, t *turn) {
	if !s.client.proxies.inOutage.Load() {
		w.holder = cmp.Or(s.queues.lastHolder(t), w.holder)
	}
}

// pursue asks under one ticket for as long as the claim is queued.
func (w *wish) pursue(ctx context.Context, c *claim, t *turn, queues bool) (*claimAnswer, error) {
	s, ps := c.session, c.session.client.proxies
	r := request{
		path: w.path, fields: w.fields, options: w.options, session: s, ticket: c.ticket, key: w.key,
		isClaim: true, isPool: w.isPool, isHasty: !w.queues, closing: w.stopping.Done(),
	}
	// Only a claim that is named in a wait gets an offer, which a dead caller cannot accept, instead of a grant.
	needsOffer := c.hasQuarantine || w.path == campaignPath
	var alarm <-chan time.Time
	sent, isQueued := time.Now(), false
	defer func() {
		if isQueued {
			s.client.explainer.forget(c)
		}
	}()
	for isFirst := true; ; isFirst = false {
		in, hasOwn := s.lane, false
		switch {
		case !queues:
		case w.trace != nil && w.trace.NeedsHolder: // Only the answer "queued" names the holder.
			r.wait = time.Millisecond
		// Under load a request of its own would cost the claim more than it saves.
		case isFirst && !needsOffer && !s.lane.isCrowded() && s.waits.takeOwn():
			in, r.wait, hasOwn = nil, w.shorten(ctx, min(s.longestWait(), ownWaitTime)), true
		default:
			r.wait = time.Millisecond
		}
		asked := newCall(r)
		got, err := ps.ask(ctx, c.ctx, in, asked)
		if hasOwn {
			s.waits.returnOwn()
		}
		answer, _ := got.result.(*claimAnswer)
		if err != nil || answer.state != queued {
			c.mayBeGranted = asked.unheard.Load() > 0
			return answer, err
		}
		w.holder = answer.holder
		s.queues.hear(t, *answer.holder)
		if w.isOver() {
			return nil, errWaitOver
		}
		if isFirst {
			alarm, _ = w.alarm(ctx)
			isQueued = true
			w.explain(ctx, s, c, sent)
		}
		grant, err := s.awaitGrant(ctx, c.ctx, r, alarm)
		if grant != nil {
			grant.PoolSize = answer.PoolSize
			// The proxy that brings a grant may know less than the proxy that has queued the claim.
			grant.Conflict = cmp.Or(grant.Conflict, answer.Conflict)
		}
		if grant != nil || err != nil {
			return grant, err
		}
	}
}
