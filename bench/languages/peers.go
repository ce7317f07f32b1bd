//go:build peers

package main

import (
	crypto "crypto/rand"
	"encoding/base64"
	"math/rand"
	"time"

	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const ttl = 30 * time.Second

// A lease that expired during the run would cost etcd a commit in the round of another system.
const etcdTTLSeconds = 3600

func init() {
	systems["redis"], systems["etcd"] = redisLockers, etcdLockers
}

// The lock of the Redis manual, with redsync's pause of 50 to 250 ms between attempts. Debian has no redsync.
func redisLockers(address string, callers int) func() locker {
	// With a connection for each caller, Redis covers the most commands with one sync.
	client := redis.NewClient(&redis.Options{Addr: address, PoolSize: callers})
	release := redis.NewScript(`if redis.call("GET", KEYS[1]) ~= ARGV[1] then return 0 end
		return redis.call("DEL", KEYS[1])`)
	return func() locker {
		return func(key string) func() {
			var random [16]byte
			must(crypto.Read(random[:]))
			token := base64.StdEncoding.EncodeToString(random[:])
			for !must(client.SetNX(ctx, key, token, ttl).Result()) {
				time.Sleep(time.Duration(50+rand.Intn(200)) * time.Millisecond)
			}
			return func() { check(release.Run(ctx, client, []string{key}, token).Err()) }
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
