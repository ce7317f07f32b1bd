package palisade

import (
	"net/http"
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

	for _, old := range []http.HandlerFunc{
		problem(400, "bad_request", ",\"field\":\"quarantine\",\"detail\":\"unknown field `quarantine`\""),
		problem(503, "not_yet", ""),
	} {
		m.will(acquirePath, old)
		_, err = client.Lock(background, "other", options)
		says(t, err, "quarantine")
		says(t, err, "upgrade")
		has(t, <-m.got(acquirePath), `"quarantine":true`)
	}
}
