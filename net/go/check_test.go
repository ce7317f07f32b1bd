package palisade

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"testing"
	"time"
)

// pair returns a client of two proxies that answer in these ways.
func pair(t *testing.T, first, second http.HandlerFunc) (*Client, [2]*mock) {
	mocks := [2]*mock{newMock(t), newMock(t)}
	mocks[0].always(first)
	mocks[1].always(second)
	return connect(t, Config{URL: mocks[0].URL + "," + mocks[1].URL}), mocks
}

func errorOf[T any](_ T, err error) error { return err }

func firstError[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return nil
}

func TestTwoClustersFailEveryKindOfCallUntilTheyAgree(t *testing.T) {
	client, mocks := pair(t, of(ours), of(theirs))
	elected := func(context.Context, *Leadership) error { return errors.New("elected") }
	for _, err := range []error{
		errorOf(client.Lock(background, "k", LockOptions{Advisory: true})),
		client.Lead(background, Candidate{Key: "k", OnElected: elected}),
		firstError(client.Watch(background, Selector{Key: "k"})),
		firstError(client.Follow(background, "")),
		firstError(client.Observe(background, "k")),
	} {
		var found *Problem
		equal(t, errors.As(err, &found) && found.Code == "other_cluster", true)
		for _, word := range []string{ours, theirs, mocks[0].URL, mocks[1].URL, "PALISADE_CLUSTER_ID"} {
			says(t, err, word)
		}
	}
	for _, m := range mocks {
		m.mu.Lock()
		equal(t, len(m.bodies), 1)
		m.mu.Unlock()
	}
	mocks[1].always(of(ours))
	reads(t, client)
}

func TestACheckWithoutAnAnswerReportsTheRefusalAndDecidesNothing(t *testing.T) {
	client, mocks := pair(t, problem(401, "unauthenticated", ""), problem(401, "unauthenticated", ""))
	is(t, errorOf(client.Lock(background, "k", LockOptions{Advisory: true})), ErrUnauthenticated)
	mocks[0].always(of(ours))
	mocks[1].always(of(theirs))
	says(t, errorOf(client.Lock(background, "k", LockOptions{Advisory: true})), "different clusters")
}

func TestACheckOutlivesACanceledCaller(t *testing.T) {
	gate := make(chan struct{})
	client, mocks := pair(t, after(gate, of(ours)), after(gate, of(ours)))
	ctx, cancel := context.WithCancel(background)
	go func() {
		<-mocks[1].got(clusterIDPath)
		cancel()
	}()
	is(t, errorOf(client.Lock(ctx, "k", LockOptions{Advisory: true})), context.Canceled)
	close(gate)
	until(func() bool { return client.proxies.clusterID() == ours })
}

func TestAHungAddressLeavesADeadlineTimeForItsRequest(t *testing.T) {
	within := func(left time.Duration) time.Duration {
		return checkTimeOf([]*call{{}, {deadline: time.Now().Add(left)}})
	}
	equal(t, within(time.Hour), checkTime)
	equal(t, within(checkTime) <= checkTime/2, true)
	equal(t, within(0), silenceMin)
	client, _ := pair(t, silence, of(ours))
	reads(t, client)
}
