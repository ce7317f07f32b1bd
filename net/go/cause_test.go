package palisade

import (
	"errors"
	"strings"
	"testing"
)

func TestTheCauseDecidesWhetherTheSessionIsFull(t *testing.T) {
	for cause, fields := range map[string]string{
		"keys_per_session": `,"cause":"keys_per_session"`,
		"claims":           `,"cause":"claims"`,
		"":                 "",
	} {
		m := newMock(t)
		m.will(acquirePath, problem(409, "limit_reached", fields))
		_, err := connect(t, Config{URL: m.URL}).Lock(background, "k", LockOptions{Advisory: true})
		var refusal *Problem
		equal(t, errors.As(err, &refusal), true)
		equal(t, refusal.Cause, cause)
		equal(t, strings.Contains(err.Error(), "additional client"), cause == "keys_per_session")
	}
}
