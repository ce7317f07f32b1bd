package palisade

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
)

// fixtures are the clusters of package palisadetest. Tests run in parallel, so a client that is meant for the real
// cluster cannot be sent to one of them, and is refused instead.
var fixtures = fixtureSet{users: map[address]int{}}

var urlsAtStart = os.Getenv("PALISADE_URL") // A test may change the variable.

type fixtureSet struct {
	hasBegun atomic.Bool
	running  atomic.Int64

	mu    sync.Mutex
	users map[address]int // How many running fixtures have each address. An address stays when its fixtures have ended.
}

func (fs *fixtureSet) count(urls string, change int) {
	addresses, _ := parseAddresses(urls)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, a := range addresses {
		fs.users[a] += change
	}
	fs.hasBegun.Store(true)
	fs.running.Add(int64(change))
}

// isAmbient tells whether a new client may be meant for the real cluster, and not made by a test.
func (ps *proxies) isAmbient() bool {
	isNamedBy := func(urls string) bool {
		addresses, _ := parseAddresses(urls)
		return trim(urls) != "" && slices.ContainsFunc(addresses, ps.has)
	}
	return !fixtures.hasBegun.Load() || ps.isDefault || isNamedBy(os.Getenv("PALISADE_URL")) || isNamedBy(urlsAtStart)
}

func (ps *proxies) has(a address) bool {
	return slices.ContainsFunc(ps.endpoints, func(e *endpoint) bool { return e.address == a })
}

// checkFixtures precedes every call that does not serve a key which the client already holds.
func (c *Client) checkFixtures() error {
	if !c.isAmbient || fixtures.running.Load() == 0 {
		return nil
	}
	fixtures.mu.Lock()
	defer fixtures.mu.Unlock()
	for _, e := range c.proxies.endpoints {
		if fixtures.users[e.address] == 0 {
			return fmt.Errorf("palisade: a test cluster is running, so this client must not use %s; "+
				"hint: give the code under test the Client or the URL of the palisadetest.Cluster", unhinted(e.String()))
		}
	}
	return nil
}

// isOfOtherFixture tells temporary clusters apart, which all have the same ID.
func (ps *proxies) isOfOtherFixture(than *proxies) bool {
	fixtures.mu.Lock()
	defer fixtures.mu.Unlock()
	first := ps.endpoints[0].address
	_, isFixture := fixtures.users[first]
	return isFixture && !than.has(first)
}
