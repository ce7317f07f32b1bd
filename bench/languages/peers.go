//go:build peers

package main

import (
	"math"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const ttl = 30 * time.Second

// A lease that expired during the run would cost etcd a commit in the round of another system.
const etcdTTLSeconds = 3600

func init() {
	systems["redis"], systems["redis-pipelined"], systems["etcd"] = redisLockers, pipelinedLockers, etcdLockers
}

func redisLockers(address string, callers int) func() locker {
	// With a connection for each caller, Redis covers the most commands with one sync.
	return redsyncLockers(redis.NewClient(&redis.Options{Addr: address, PoolSize: callers}))
}

// go-redis calls this mode experimental. It batches concurrent commands, as Palisade's client does.
func pipelinedLockers(address string, _ int) func() locker {
	return redsyncLockers(must(redis.NewClient(&redis.Options{Addr: address}).AutoPipeline()))
}

func redsyncLockers(client redis.UniversalClient) func() locker {
	locks := redsync.New(goredis.NewPool(client))
	// By default, a waiter gives up after 32 attempts.
	options := []redsync.Option{redsync.WithExpiry(ttl), redsync.WithTries(math.MaxInt)}
	return func() locker {
		return func(key string) func() {
			mutex := locks.NewMutex(key, options...)
			check(mutex.Lock())
			return func() { must(mutex.Unlock()) }
		}
	}
}

func etcdLockers(address string, _ int) func() locker {
	client := must(etcd.New(etcd.Config{Endpoints: []string{address}}))
	return func() locker {
		// Mutexes of one session do not exclude each other.
		session := must(concurrency.NewSession(client, concurrency.WithTTL(etcdTTLSeconds)))
		return func(key string) func() {
			mutex := concurrency.NewMutex(session, key)
			check(mutex.Lock(ctx))
			return func() { check(mutex.Unlock(ctx)) }
		}
	}
}
