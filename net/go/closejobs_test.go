package palisade

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"
)

// workTime keeps the endless loop cheap. No result depends on this time.
const workTime = 100 * time.Millisecond

var advisoryOnly = LockOptions{Advisory: true}

// A closingScene is a close during a job, beside other work that has begun before or during the job.
type closingScene struct {
	job, other, order string
	isShared          bool // The other work uses the job's client.
}

// isStoppedFirst tells whether the close ends the other work without waiting for the job.
func (s closingScene) isStoppedFirst() bool {
	return s.isShared && (s.other == "leader" || s.other == "block")
}

// wrongGuess is the wrong record that a client can make, because it has to guess whether such work is the job's.
func (s closingScene) wrongGuess() string {
	switch countsAsPart := s.other == "block" && s.order == "during"; {
	case !s.isStoppedFirst():
	case countsAsPart && (s.job == "blind" || s.job == "skipsErrors"):
		return "runs twice"
	case !countsAsPart && s.job == "followsOther":
		return "falsely done"
	}
	return ""
}

// doOther returns when the close reaches it.
func (s closingScene) doOther(c *Client, key string, ready func()) {
	untilTold := func(ctx context.Context, _ *Grant) error { ready(); <-ctx.Done(); return nil }
	switch s.other {
	case "leader":
		_ = wrappers["Lead"](c, key, untilTold)
	case "block", "waiter":
		work := func(ctx context.Context, l *Lock) error { return untilTold(ctx, l.Grant) }
		_ = c.WithLock(background, key, advisoryOnly, work)
	case "watch":
		for range c.Follow(background, key) {
			ready()
		}
	case "worker":
		work := func(context.Context, *Lock) error { ready(); time.Sleep(workTime); return nil }
		for c.WithLock(background, key, advisoryOnly, work) == nil {
		}
	}
}

func (s closingScene) doJob(ctx context.Context, c *Client, key string, hasOtherEnded bool) (isComplete bool, _ error) {
	step := func() error {
		return c.WithLock(context.WithoutCancel(ctx), key, advisoryOnly, func(context.Context, *Lock) error { return nil })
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
			c.windUp() // The step has used up the time.
		}
	}
	return true, nil
}

// play returns "right" if the slot is done exactly if all steps ran, and no attempt was used.
func (s closingScene) play(t *testing.T, rival *Client, key string) string {
	client := connect(t, Config{TTL: time.Hour})
	client.stopTime = time.Hour
	service, ready, ended := client, make(chan struct{}), make(chan struct{})
	if !s.isShared {
		service = connect(t, Config{TTL: time.Hour})
	}
	startOther := func() {
		if s.other == "waiter" {
			_, err := rival.Lock(background, key+"/other", advisoryOnly)
			check(t, err)
		}
		go func() { s.doOther(service, key+"/other", sync.OnceFunc(func() { close(ready) })); close(ended) }()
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
		<-client.stopping.Done()
		check(t, g.SetNote(background, "a round trip"))
		if s.isStoppedFirst() {
			<-ended
		}
		isComplete, err = s.doJob(ctx, client, key+"/step", isClosed(ended))
		return err
	})
	_, _ = client.Close(), service.Close()
	<-ended
	again := Job{Key: key, Slot: "v1", Tries: 1}
	switch ran, err := rival.Once(background, again, func(context.Context, *Run) error { return nil }); {
	case err != nil:
		return err.Error()
	case ran != isComplete:
		return "right"
	case ran:
		return "runs twice"
	}
	return "falsely done"
}

func TestACloseRecordsAJobCorrectlyUnlessItStopsOtherWorkOfTheClientFirst(t *testing.T) {
	rival, key := cluster(t)
	for _, job := range []string{"blind", "ownSignal", "followsOther", "skipsErrors", "long"} {
		var all sync.WaitGroup
		for _, other := range []string{"leader", "block", "watch", "waiter", "worker"} {
			for _, order := range []string{"before", "during"} {
				for _, isShared := range []bool{true, false} {
					s, name := closingScene{job, other, order, isShared}, fmt.Sprintf("%s/%s/%s/%v", job, other, order, isShared)
					all.Add(1)
					go func() {
						defer all.Done()
						t.Run(name, func(t *testing.T) {
							if result := s.play(t, rival, key+name); result != "right" && result != s.wrongGuess() {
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

func TestAWaitGoesOnDuringAJobUntilTheCloseWindsUp(t *testing.T) {
	// Each returns the context of the first lock that it has acquired.
	single := func(ctx context.Context, c *Client, key string, options LockOptions) (context.Context, error) {
		l, err := c.Lock(ctx, key+"b", options)
		if err != nil {
			return nil, err
		}
		return l.Context(), nil
	}
	set := func(ctx context.Context, c *Client, key string, _ LockOptions) (context.Context, error) {
		ls, err := c.LockAll(ctx, LockSet{Advisory: []string{key + "a", key + "b"}})
		if err != nil {
			return nil, err
		}
		return ls.ByKey[key+"a"].Context(), nil
	}
	for _, kind := range []string{"lock", "pool", "set"} {
		for _, end := range []string{"granted", "told", "failed"} {
			t.Run(kind+"/"+end, func(t *testing.T) {
				rival, key := tagged(t)
				client, options, wait := connect(t, Config{}), advisoryOnly, single
				client.stopTime = time.Hour
				if kind == "pool" {
					options.Of = 1
				} else if kind == "set" {
					wait = set
				}
				held, err := rival.Lock(background, key+"b", options)
				check(t, err)
				err = wrappers["Once"](client, key, func(ctx context.Context, _ *Grant) error {
					var signal context.Context
					waited := make(chan error)
					go func() {
						var err error
						signal, err = wait(context.WithoutCancel(ctx), client, key, options)
						waited <- err
					}()
					awaitWaiters(t, rival, key+"b", 1)
					beginClose(client)
					<-client.stopping.Done()
					if end == "failed" {
						client.windUp()
						is(t, <-waited, ErrClosed)
						return nil
					}
					check(t, errors.Join(held.Unlock(background), <-waited))
					equal(t, isClosed(signal.Done()), false)
					if end == "told" {
						client.windUp()
						<-signal.Done()
					}
					return nil
				})
				equal(t, errors.Is(err, ErrClosed), end != "granted")
				again := Job{Key: key, Slot: "v1", Tries: 1}
				ran, err := rival.Once(background, again, func(context.Context, *Run) error { return nil })
				check(t, err)
				equal(t, ran, end != "granted")
			})
		}
	}
}
