package palisade

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func TestReadersArePacedUntilOneHasToWait(t *testing.T) {
	qs, readers := localQueues{byKey: map[string]*localQueue{}}, make([]turn, 100)
	for n := range readers {
		readers[n] = turn{isShared: true, isReader: true}
		qs.join(&readers[n], "k", true)
	}
	equal(t, qs.claims, sharedClaimsMax)
	_, done := qs.withdrawable(background, &readers[0])
	defer done()
	equal(t, qs.claims, len(readers))
}

func TestNoRoomIsExpectedIfGrantedReadersKeepTheSessionFull(t *testing.T) {
	qs := localQueues{byKey: map[string]*localQueue{}}
	for range 2 {
		reader := &turn{isShared: true, isReader: true}
		qs.join(reader, "k", true)
		qs.hold(reader, Holder{})
	}
	qs.extraEnded = time.Time{}
	equal(t, qs.withdrawExtras(2, 2), true)
	qs.fullSince, qs.extraEnded = time.Now().Add(-stallTime), time.Now()
	equal(t, qs.withdrawExtras(2, 2), true)
	qs.fullSince, qs.extraEnded = time.Now().Add(-stallTime), time.Time{}
	equal(t, qs.withdrawExtras(sessionRoom, sessionRoom), false)
}

func TestReadersLeaveRoomForTheirInnerLocks(t *testing.T) {
	client, key := tagged(t)
	writer, err := connect(t, Config{}).Lock(background, key, LockOptions{Advisory: true})
	check(t, err)
	ended, shared := make(chan error), LockOptions{Advisory: true, Shared: true}
	const readers = sessionRoom + 200
	for n := range readers {
		go func() {
			ended <- client.WithLock(background, key, shared, func(ctx context.Context, _ *Lock) error {
				return client.WithLock(ctx, fmt.Sprint(key, n%50), shared, func(context.Context, *Lock) error { return nil })
			})
		}()
	}
	awaitWaiters(t, client, key, 901)
	check(t, writer.Unlock(background))
	for range readers {
		check(t, <-ended)
	}
}

func TestReadersThatFillASessionAndAreGrantedTogetherAllGetTheirInnerLocks(t *testing.T) {
	client, key := tagged(t)
	alone, shared := LockOptions{Advisory: true}, LockOptions{Advisory: true, Shared: true}
	writer, err := connect(t, Config{}).Lock(background, key, alone)
	check(t, err)
	const readers = 400
	var others []<-chan outcome
	for n := range sessionRoom - readers {
		others = append(others, waitFor(background, client, fmt.Sprint(key, n), alone))
	}
	for _, other := range others {
		check(t, (<-other).err)
	}
	ended, work := make(chan error, readers), func(context.Context, *Lock) error { return nil }
	for n := range readers {
		go func() {
			ended <- client.WithLock(background, key, shared, func(ctx context.Context, _ *Lock) error {
				return client.WithLock(ctx, fmt.Sprint(key, n, "a"), alone, func(ctx context.Context, _ *Lock) error {
					return client.WithLock(ctx, fmt.Sprint(key, n, "b"), alone, work)
				})
			})
		}()
	}
	awaitWaiters(t, client, key, readers)
	check(t, writer.Unlock(background))
	for range readers {
		check(t, <-ended)
	}
}

func TestPacedReadersAllStartEvenIfNoneEnds(t *testing.T) {
	client, key := tagged(t)
	writer, err := connect(t, Config{}).Lock(background, key, LockOptions{Advisory: true})
	check(t, err)
	var readers []<-chan outcome
	for range sharedClaimsMax + 3*roundSize {
		readers = append(readers, waitFor(background, client, key, LockOptions{Advisory: true, Shared: true}))
	}
	awaitWaiters(t, client, key, len(readers))
	check(t, writer.Unlock(background))
	for _, reader := range readers {
		check(t, (<-reader).err)
	}
}

func TestWaitingReadersGiveWayToOtherKeys(t *testing.T) {
	client, key := tagged(t)
	writer := lock(t, connect(t, Config{}), key)
	ended := make(chan error)
	const readers = sessionRoom + 200
	for range readers {
		go func() {
			held, err := client.Lock(background, key, LockOptions{Resource: "test://" + key, Shared: true})
			if err == nil {
				err = held.Unlock(background)
			}
			ended <- err
		}()
	}
	awaitWaiters(t, client, key, 901)
	_, err := client.Register(background, key+"member", "")
	check(t, err)
	var others []<-chan outcome
	for n := range sessionRoom - 2 {
		others = append(others, waitFor(background, client, fmt.Sprint(key, n), LockOptions{Advisory: true}))
	}
	var held []*Lock
	for _, other := range others {
		got := <-other
		check(t, got.err)
		held = append(held, got.Lock)
	}
	_, err = client.Lock(background, key+"too many", fenced)
	equal(t, isSessionFull(err), true)
	for _, each := range append(held[:50], writer) {
		check(t, each.Unlock(background))
	}
	for range readers {
		check(t, <-ended)
	}
}
