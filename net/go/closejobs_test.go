package palisade

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"
)

// A closingScene is a close during a job, beside other work that has begun before or during the job.
type closingScene struct {
	job, other, order string
	isShort           bool // The job ends within the grace.
}

// doOther returns when the close reaches it, or ctx ends.
func (s closingScene) doOther(ctx context.Context, c *Client, key string, ready func()) {
	untilTold := func(ctx context.Context, _ *Grant) error { ready(); <-ctx.Done(); return nil }
	switch s.other {
	case "leader":
		_ = wrappers["Lead"](c, key, untilTold)
	case "block", "waiter":
		work := func(ctx context.Context, l *Lock) error { return untilTold(ctx, l.Grant) }
		_ = c.WithLock(ctx, key, advisory, work)
	case "watch":
		for range c.Follow(background, key) {
			ready()
		}
	case "worker":
		work := func(context.Context, *Lock) error { ready(); <-c.closing.Done(); return nil }
		for c.WithLock(ctx, key, advisory, work) == nil {
		}
	}
}

func (s closingScene) doJob(ctx context.Context, c *Client, key string, hasOtherEnded bool) (isComplete bool, _ error) {
	step := func() error {
		return c.WithLock(context.WithoutCancel(ctx), key, advisory, func(context.Context, *Lock) error { return nil })
	}
	switch s.job {
	case "ownSignal":
		return ctx.Err() == nil, nil
	case "followsOther":
		return !hasOtherEnded, nil
	case "skipsErrors":
		return step() == nil, nil
	case "long":
		for {
			if err := step(); err != nil {
				return false, err
			}
			if s.isShort {
				break
			}
		}
	}
	return true, nil
}

// play returns "right" if a short job is complete and done, any other job runs again, and no attempt was used.
func (s closingScene) play(t *testing.T, rival *Client, key string) string {
	config := Config{TTL: time.Hour}
	if s.isShort {
		config.CloseGrace = time.Hour
	}
	client, ready, ended := connect(t, config), make(chan struct{}), make(chan struct{})
	client.stopTime = time.Hour
	other, stopOther := context.WithCancel(background) // Or a block would use up the grace.
	defer stopOther()
	startOther := func() {
		if s.other == "waiter" {
			_, err := rival.Lock(background, key+"/other", advisory)
			check(t, err)
		}
		go func() {
			s.doOther(other, client, key+"/other", sync.OnceFunc(func() { close(ready) }))
			close(ended)
		}()
		if s.other == "waiter" {
			awaitWaiters(t, rival, key+"/other", 1)
		} else {
			<-ready
		}
	}
	if s.order == "before" {
		startOther()
	}
	isComplete := false
	_ = wrappers["Once"](client, key, func(ctx context.Context, g *Grant) (err error) {
		if s.order == "during" {
			startOther()
		}
		beginClose(client)
		if <-client.closing.Done(); !s.isShort {
			<-client.blocks.signal.Done()
		}
		check(t, g.SetNote(background, "a round trip"))
		isComplete, err = s.doJob(ctx, client, key+"/step", isClosed(ended))
		return err
	})
	stopOther()
	check(t, client.Close())
	<-ended
	again := Job{Key: key, Slot: "v1", Tries: 1}
	switch ran, err := rival.Once(background, again, func(context.Context, *Run) error { return nil }); {
	case err != nil:
		return err.Error()
	case s.isShort && ran:
		return "runs twice"
	case !ran && !(s.isShort && isComplete):
		return "falsely done"
	}
	return "right"
}

func TestACloseRecordsAJobCorrectlyBesideAnyOtherWork(t *testing.T) {
	rival, key := cluster(t)
	for _, job := range []string{"blind", "ownSignal", "followsOther", "skipsErrors", "long"} {
		var all sync.WaitGroup
		for _, other := range []string{"leader", "block", "watch", "waiter", "worker"} {
			for _, order := range []string{"before", "during"} {
				for _, isShort := range []bool{true, false} {
					s := closingScene{job, other, order, isShort}
					name := fmt.Sprintf("%s/%s/%s/%v", job, other, order, isShort)
					all.Add(1)
					go func() {
						defer all.Done()
						t.Run(name, func(t *testing.T) {
							if result := s.play(t, rival, key+name); result != "right" {
								t.Error(result)
							}
						})
					}()
				}
			}
		}
		all.Wait()
	}
}
