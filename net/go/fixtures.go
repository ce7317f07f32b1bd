package palisade

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
)

// Tests run in parallel, so a client for the real cluster cannot be sent to a fixture's cluster, and is refused instead.
var (
	fixturesRunning atomic.Int64
	fixturesMu      sync.Mutex
	fixturesAt      = map[address]int{}         // How many are running. An address stays when its fixtures have ended.
	urlsAtStart     = os.Getenv("PALISADE_URL") // A test may change the variable.
)

func countFixture(urls string, change int) {
	addresses, _ := parseAddresses(urls)
	fixturesMu.Lock()
	defer fixturesMu.Unlock()
	for _, a := range addresses {
		fixturesAt[a] += change
	}
	fixturesRunning.Add(int64(change))
}

// isAmbient tells whether a new client may be meant for the real cluster, and not made by a test.
func (ps *proxies) isAmbient() bool {
	// With the comma, a blank variable names no address, instead of the default ones.
	now, _ := parseAddresses(os.Getenv("PALISADE_URL") + ",")
	earlier, _ := parseAddresses(urlsAtStart + ",")
	fixturesMu.Lock()
	defer fixturesMu.Unlock()
	return len(fixturesAt) == 0 || ps.isDefault || slices.ContainsFunc(append(now, earlier...), ps.has)
}

func (ps *proxies) has(a address) bool {
	return slices.ContainsFunc(ps.endpoints, func(e *endpoint) bool { return e.address == a })
}

// checkFixtures precedes every call that does not serve a key which the client already holds.
func (c *Client) checkFixtures() error {
	if !c.isAmbient || fixturesRunning.Load() == 0 {
		return nil
	}
	fixturesMu.Lock()
	defer fixturesMu.Unlock()
	for _, e := range c.proxies.endpoints {
		if fixturesAt[e.address] == 0 {
			return fmt.Errorf("palisade: a test cluster is running, so this client must not use %s; "+
				"hint: give the code under test the Client or the URL of the palisadetest.Cluster", unhinted(e.String()))
		}
	}
	return nil
}

// isOfOtherFixture tells temporary clusters apart, which all have the same ID.
func (ps *proxies) isOfOtherFixture(than *proxies) bool {
	fixturesMu.Lock()
	defer fixturesMu.Unlock()
	_, isFixture := fixturesAt[ps.endpoints[0].address]
	return isFixture && !than.has(ps.endpoints[0].address)
}
