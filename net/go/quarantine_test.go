package palisade

import (
	"strings"
	"testing"
	"time"
)

func TestQuarantineIsNeverIgnored(t *testing.T) {
	m := newMock(t)
	client, options := connect(t, Config{URL: m.URL}), LockOptions{Resource: "test://k", Quarantine: true, Reentrant: true}
	_, err := client.Lock(lock(t, client, "k").Context(), "k", options)
	says(t, err, "cannot re-enter")
	equal(t, strings.Contains(<-m.got(acquirePath), "quarantine"), false)
	_, err = client.Lock(background, "other", LockOptions{Advisory: true, Quarantine: true, MaxHold: time.Hour})
	says(t, err, "MaxHold")

	_, err = client.Lock(background, "other", options)
	check(t, err)
	has(t, <-m.got(acquirePath), `"quarantine":true`)
}

func TestALapsedSessionKeepsOnlyOpenAndQuarantinedLocks(t *testing.T) {
	rival, key := cluster(t)
	key = "{" + key + "}"
	client := connect(t, Config{TTL: time.Hour})
	suspend := suspender(client)
	open, ended := lock(t, client, key+"open"), lock(t, client, key+"ended")
	inner, err := client.Lock(open.Context(), open.Key, LockOptions{Resource: "test://" + open.Key, Reentrant: true})
	check(t, err)
	quarantined, err := client.Lock(background, key, LockOptions{Resource: "test://" + key, Quarantine: true})
	check(t, err)
	suspend(time.Hour)
	for _, held := range []*Lock{inner, quarantined, ended} {
		is(t, held.Unlock(background), ErrLost)
	}
	lock(t, rival, ended.Key)
	for _, kept := range []*Lock{open, quarantined} {
		_, err = rival.TryLock(background, kept.Key, LockOptions{Resource: "test://" + kept.Key})
		is(t, err, ErrBusy)
	}
	is(t, open.Unlock(background), ErrLost)
	lock(t, rival, open.Key)
}

func TestAClaimThatNeedsAnOfferDoesNotWaitOnItsOwnRequest(t *testing.T) {
	m := newMock(t)
	client := connect(t, Config{URL: m.URL})
	held, err := client.Lock(background, "k", LockOptions{Advisory: true, Quarantine: true})
	check(t, err)
	check(t, held.Unlock(background))
	has(t, <-m.got(acquirePath), `"wait_ms":1}`)
	_, err = client.Campaign(background, "election", "")
	check(t, err)
	has(t, <-m.got(campaignPath), `"wait_ms":1}`)
}
