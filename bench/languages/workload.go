// The callers in Go: workload SYSTEM ADDRESS CALLERS new|own|one. run.py has the protocol.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"palisade.invalid/palisade"
)

const hold = time.Millisecond
const newPrefix = "shop/production/order-locks/"

// A locker belongs to one caller. It waits for the key, and returns the function that releases it.
type locker func(key string) (unlock func())

// Each system makes one client, and returns what makes a caller's locker. peers.go adds the others.
var systems = map[string]func(address string, callers int) func() locker{"palisade": palisadeLockers}

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func palisadeLockers(string, int) func() locker {
	client := must(palisade.New(palisade.Config{}))
	return func() locker {
		return func(key string) func() {
			lock := must(client.Lock(ctx, key, palisade.LockOptions{Resource: key}))
			return func() { check(lock.Unlock(ctx)) }
		}
	}
}

type round struct {
	end                                time.Time
	cycles, handovers, worstMs, holder atomic.Int64
}

// run cycles until the round is over. Callers are numbered from 1.
func (r *round) run(lock locker, caller int64, keys string) {
	isContended := keys == "one"
	key := fmt.Sprintf("k%d-%d", os.Getpid(), caller)
	if isContended {
		key = fmt.Sprintf("k%d", os.Getpid())
	}
	for asked, isFirst := time.Now(), true; isFirst || asked.Before(r.end); asked, isFirst = time.Now(), false {
		if keys == "new" {
			key = fmt.Sprintf("%s%016x", newPrefix, rand.Uint64())
		}
		unlock := lock(key)
		if isContended {
			if last := r.holder.Swap(caller); last != 0 && last != caller && time.Now().Before(r.end) {
				r.handovers.Add(1)
			}
			r.worstMs.Store(max(r.worstMs.Load(), time.Since(asked).Milliseconds()))
			time.Sleep(hold)
			if r.holder.Load() != caller {
				log.Fatalf("%s granted one key to two callers", os.Args[1])
			}
		}
		unlock()
		r.cycles.Add(1)
	}
}

func main() {
	lockers := make([]locker, must(strconv.Atoi(os.Args[3])))
	newLocker := systems[os.Args[1]](os.Args[2], len(lockers))
	for i := range lockers {
		lockers[i] = newLocker()
	}
	for {
		var seconds float64
		if _, err := fmt.Scan(&seconds); err != nil {
			return
		}
		r := round{end: time.Now().Add(time.Duration(seconds * float64(time.Second)))}
		var callers sync.WaitGroup
		for i, lock := range lockers {
			callers.Add(1)
			go func(lock locker, caller int64) {
				defer callers.Done()
				r.run(lock, caller, os.Args[4])
			}(lock, int64(i+1))
		}
		callers.Wait()
		check(json.NewEncoder(os.Stdout).Encode(map[string]int64{
			"cycles": r.cycles.Load(), "handovers": r.handovers.Load(), "worst_ms": r.worstMs.Load(),
		}))
	}
}
