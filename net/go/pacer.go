package palisade

import (
	"container/list"
	"context"
	"time"
)

// A crowd of granted readers starts in rounds. If all started together and took further keys, each could get some of
// its keys, and none the rest. A reader that has not started can still give way to those keys.
const (
	unpacedMax = 64 // Readers of a session that wait behind another claim of their key, and start without a round.
	roundSize  = 16 // A reader that ends within its round is replaced immediately.

	// How long the readers have to ask for further keys. The round then lasts until the cluster has answered.
	roundTick     = 20 * time.Millisecond
	roundTicksMax = 50
	// So many claims can wait for a busy key on their first request, so a round does not wait for their answers.
	unansweredMax = 2
)

// A pace is what a turn means to the pacer.
type pace uint8

const (
	ignored pace = iota
	asking       // The first claim of its key, which the cluster has neither queued nor granted yet.
	unpaced
	paced
)

// A pacer is guarded by the mutex of its localQueues.
type pacer struct {
	asked, answered int       // How many turns have begun and ended asking.
	unpaced         int       // How many turns have that pace.
	heldBack        list.List // The granted turns that have not started, the oldest first.
	round           map[*turn]bool
}

// noteSent is called before the queue counts the claim.
func (p *pacer) noteSent(t *turn) {
	switch q := t.queue; {
	case q.claims == 0:
		t.pace = asking
		p.asked++
	case !t.isReader || t.stage == trying || q.waiting == 0:
	case q.waiting < sharedClaimsMax && p.unpaced < unpacedMax:
		t.pace = unpaced
		p.unpaced++
	default:
		t.pace = paced
	}
}

func (p *pacer) noteAnswer(t *turn) {
	if t.pace == asking {
		t.pace = ignored
		p.answered++
	}
}

func (p *pacer) noteMove(t *turn, to stage) {
	if p.noteAnswer(t); t.pace == unpaced {
		p.unpaced--
	}
	if t.heldBack != nil {
		p.heldBack.Remove(t.heldBack)
	}
	t.pace, t.heldBack = ignored, nil
	if to != holding && p.round[t] {
		delete(p.round, t)
		p.fill()
	}
}

func (p *pacer) fill() {
	for p.heldBack.Len() > 0 && len(p.round) < roundSize {
		t := p.heldBack.Remove(p.heldBack.Front()).(*turn)
		t.heldBack, p.round[t] = nil, true
		close(t.started)
	}
}

// runRounds returns when no reader is held back. Until then, the pacer has a round.
func (qs *localQueues) runRounds() {
	p := &qs.pacer
	tick := func() {
		qs.mu.Unlock()
		time.Sleep(roundTick)
		qs.mu.Lock()
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for len(p.round) > 0 {
		tick()
		for asked, ticks := p.asked, 1; asked-p.answered > unansweredMax && ticks < roundTicksMax; ticks++ {
			tick()
		}
		clear(p.round)
		p.fill()
	}
	p.round = nil
}

// holdBack returns a nil context if a granted turn needs no round. Otherwise the context ends if the claim has to give
// way, and done must be called after the wait.
func (qs *localQueues) holdBack(t *turn) (withdrawn context.Context, done func()) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if t.pace != paced {
		return nil, nil
	}
	p := &qs.pacer
	if p.round == nil {
		p.round = map[*turn]bool{}
		go qs.runRounds()
	}
	t.started, t.heldBack = make(chan struct{}), p.heldBack.PushBack(t)
	p.fill()
	return qs.withdrawableLocked(context.Background(), t)
}

// awaitRound waits until a granted reader may start. If its time ends first, it starts anyway.
func (w *wish) awaitRound(ctx context.Context, c *claim, t *turn) error {
	withdrawn, done := c.session.queues.holdBack(t)
	if withdrawn == nil {
		return nil
	}
	defer done()
	alarm, _ := w.alarm(ctx)
	select {
	case <-t.started:
	case <-alarm:
	case <-c.ctx.Done():
	case <-withdrawn.Done():
	case <-w.stopping.Done():
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return context.Cause(withdrawn)
}
