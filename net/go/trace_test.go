package palisade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// probe returns a tracer that tells of each call that it gets.
func probe(tell func(step string)) Tracer {
	return func(context.Context, Claim) *Trace {
		tell("start")
		return &Trace{
			NeedsHolder: true,
			EndWait:     func(context.Context, *Grant, *Holder, error) { tell("wait") },
			EndHold:     func(_ time.Time, loss error) { tell(fmt.Sprint("hold ", loss != nil)) },
		}
	}
}

func TestATracerThatPanicsBreaksNoLock(t *testing.T) {
	for _, bad := range []string{"start", "wait", "hold false"} {
		log, logger := newJournal()
		client := connect(t, Config{URL: newMock(t).URL, Logger: logger, Tracer: probe(func(step string) {
			if step == bad {
				panic(step)
			}
		})})
		check(t, lock(t, client, "k").Unlock(background))
		has(t, log.await("panicked"), bad)
	}
}

func TestEachFunctionOfATraceIsOptional(t *testing.T) {
	for step, omit := range map[string]func(*Trace){
		"hold false": func(trace *Trace) { trace.EndWait = nil },
		"wait":       func(trace *Trace) { trace.EndHold = nil },
	} {
		log, logger := newJournal()
		var steps []string
		trace := probe(func(step string) { steps = append(steps, step) })(background, Claim{})
		omit(trace)
		tracer := func(context.Context, Claim) *Trace { return trace }
		client := connect(t, Config{URL: newMock(t).URL, Logger: logger, Tracer: tracer})
		check(t, errors.Join(lock(t, client, "k").Unlock(background), client.Close()))
		equal(t, strings.Join(steps, ", "), "start, "+step)
		equal(t, len(log), 0)
	}
}

func TestOnlyAWaitThatNeedsItsHolderQueuesImmediately(t *testing.T) {
	m := newMock(t)
	lock(t, connect(t, Config{URL: m.URL, Tracer: probe(func(string) {})}), "k")
	has(t, <-m.got(acquirePath), `"wait_ms":1}`)
}

func TestEveryLossEndsItsHoldOnce(t *testing.T) {
	for _, lose := range []func(*mock, *Lock){
		func(_ *mock, l *Lock) { l.session.lose(l.ticket) },
		func(_ *mock, l *Lock) { l.session.end(errRestored) },
		func(_ *mock, l *Lock) { l.session.client.limitHolds(1, nil, l.Grant) },
		func(_ *mock, l *Lock) { _ = l.session.client.closeOnce(true) },
		func(m *mock, l *Lock) {
			m.will(releasePath, respond(200, `{"outcome":"forced"}`))
			is(t, l.Unlock(background), ErrLost)
		},
	} {
		m, steps := newMock(t), make(journal, 10)
		held := lock(t, connect(t, Config{URL: m.URL, Tracer: probe(func(step string) { steps <- step })}), "k")
		lose(m, held)
		equal(t, steps.await("hold"), "hold true")
		_ = held.Unlock(background)
		equal(t, len(steps), 0)
	}
}

func TestAJobWhoseResultFindsItLostEndsItsHoldAsLost(t *testing.T) {
	m, steps := newMock(t), make(journal, 10)
	m.will(finishPath, problem(409, "ticket_finished", `,"ticket":1,"outcome":"forced"`))
	client := connect(t, Config{URL: m.URL, Tracer: probe(func(step string) { steps <- step })})
	_, err := client.Once(background, Job{Key: "k", Slot: "v1"}, func(context.Context, *Run) error { return nil })
	is(t, err, ErrLost)
	equal(t, steps.await("hold"), "hold true")
}

func TestAWaitDoesNotMeetItsOwnGrant(t *testing.T) {
	client := connect(t, Config{URL: newMock(t).URL})
	held := lock(t, client, "k")
	for epoch, isMet := range map[uint64]bool{held.Epoch: false, held.Epoch + 1: true} {
		var met *Holder
		wait := &trace{Trace: &Trace{EndWait: func(_ context.Context, _ *Grant, h *Holder, _ error) { met = h }}}
		wait.meet(Holder{Epoch: epoch})
		client.endWait(background, wait, held.Grant, nil)
		equal(t, met != nil, isMet)
	}
}

func TestATracerThatBlocksAtALossHoldsUpNoRenewal(t *testing.T) {
	m, gate := newMock(t), make(chan struct{})
	defer close(gate)
	held := lock(t, connect(t, Config{URL: m.URL, Tracer: probe(func(step string) {
		if step == "hold true" {
			<-gate
		}
	})}), "k")
	m.will(renewPath, respond(200, `{"lost_tickets":[1]}`))
	renewNow(held.session)
	has(t, <-m.got(releasePath), `"ticket":1`)
}

func TestACallerInTheLocalQueueMeetsThePresentOrNextHolder(t *testing.T) {
	qs := localQueues{byKey: map[string]*localQueue{}}
	join := func() *turn {
		joined := &turn{trace: &trace{}}
		qs.join(joined, "k", true)
		return joined
	}
	first, second, early := join(), join(), join()
	qs.hear(first, Holder{Epoch: 1})
	behindRival := join()
	qs.hold(first, Holder{Epoch: 2})
	qs.hear(second, Holder{Epoch: 1}) // An answer can be late.
	behindOwn := join()
	qs.leave(first)
	between := join()
	qs.hold(second, Holder{Epoch: 3})
	for caller, epoch := range map[*turn]uint64{first: 1, early: 1, behindRival: 1, behindOwn: 2, between: 3} {
		equal(t, caller.trace.met.Load().Epoch, epoch)
	}
}

func TestTheBackgroundKeepsNoContextOfACaller(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	ctx := context.WithValue(background, ageKey{}, "request")
	held, err := client.Lock(ctx, "k", fenced)
	check(t, err)
	entry, err := client.Register(ctx, "k", "v")
	check(t, err)
	for _, own := range []context.Context{held.Context(), held.session.ctx, entry.Context()} {
		equal(t, own.Value(ageKey{}), nil)
	}
}
