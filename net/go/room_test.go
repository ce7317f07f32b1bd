package palisade

import (
	"fmt"
	"testing"
)

func TestWaitingReadersFillTheSessionAndGiveWayToOtherKeys(t *testing.T) {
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
	awaitWaiters(t, client, key, sessionRoom)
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
