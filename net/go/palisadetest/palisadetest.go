// Package palisadetest starts a real single-node Palisade cluster for your tests. Call [Start] at the beginning of a
// test. The palisade program must be installed. To use a cluster that is already running, call [Attach] instead.
//
// While a test cluster runs, a client that may be meant for your real cluster refuses all new calls. That is a client
// without a URL, with the URL in PALISADE_URL, or from before the first test cluster. A client with the
// URL of a running test cluster always works.
package palisadetest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"palisade.invalid/palisade"
	"palisade.invalid/palisade/internal/fixture"
)

// How long the program may take to start, to respond or to stop before it is killed, and how long Revoke may take.
var patience = time.Minute

// A Cluster is a running cluster that a test uses.
type Cluster struct {
	// URL is the address of the HTTP API, in the format of PALISADE_URL.
	URL string
	// Endpoints is the address for the palisade command line, in the format of PALISADE_ENDPOINTS. It is empty after
	// [Attach].
	Endpoints string
	// Client is a client for this cluster, with the default settings. The client is closed when the test ends.
	Client *palisade.Client

	mu            sync.Mutex
	order         func(command, state string) error // Nil after [Attach].
	isInterrupted bool
}

// Start runs "palisade dev --temporary", and returns when the cluster is ready. It runs the program that PALISADE_BIN
// names or, if that variable is not set, palisade from PATH. Start fails the test if the program is missing or the
// cluster does not start.
//
// The cluster has one node, which listens on free loopback ports. It stops and deletes its data when
// the test ends, or when the test process dies.
func Start(t testing.TB) *Cluster {
	t.Helper()
	cluster, stop, err := launch(cmp.Or(os.Getenv("PALISADE_BIN"), "palisade"))
	if err != nil {
		t.Fatal(err)
	}
	cluster.count(t)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("palisadetest: the cluster failed: %v", err)
		}
	})
	cluster.Client = cluster.NewClient(t, palisade.Config{})
	return cluster
}

// Attach returns the fixture for a running cluster, whose url has the format of PALISADE_URL. The fixture's clients
// take their credentials and the cluster ID from the environment. When the test ends, these clients are closed, but the
// cluster keeps running and keeps its data. Attach fails the test if url is empty or invalid.
func Attach(t testing.TB, url string) *Cluster {
	t.Helper()
	if strings.TrimSpace(url) == "" {
		t.Fatal("palisadetest: cannot attach to an empty URL; hint: pass the address of the cluster's HTTP API")
	}
	cluster := &Cluster{URL: url}
	cluster.count(t)
	cluster.Client = cluster.NewClient(t, palisade.Config{})
	return cluster
}

func (c *Cluster) count(t testing.TB) {
	url := c.URL
	fixture.Count(url, 1)
	t.Cleanup(func() { fixture.Count(url, -1) })
}

// Interrupt kills the cluster's node, so that you can test an outage. Locks survive an interruption that is shorter
// than the TTL. Interrupt fails the test after [Attach].
func (c *Cluster) Interrupt(t testing.TB) {
	t.Helper()
	c.ask(t, "interrupt", "interrupted")
}

// Resume starts an interrupted node again, with its data and ports, and returns when the cluster is ready.
func (c *Cluster) Resume(t testing.TB) {
	t.Helper()
	c.ask(t, "resume", "running")
}

func (c *Cluster) ask(t testing.TB, command, state string) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.order == nil {
		t.Fatalf("palisadetest: cannot %s an attached cluster; hint: use Start", command)
	} else if err := c.order(command, state); err != nil {
		t.Fatalf("palisadetest: cannot %s the cluster (%v); hint: check that its test is still running, "+
			"and use a current `palisade`", command, err)
	} else {
		c.isInterrupted = state == "interrupted"
	}
}

// Revoke takes a lock, a place, a whole pool, a leadership or a job away from its holders, as an operator would. When
// Revoke returns, the holders in this process have lost the key with [palisade.ErrLost]. A holder in another process
// finds out at its next renewal.
//
// Revoke fails the test if the key is not held. On a cluster with an access policy, it needs the permission "operate".
func (c *Cluster) Revoke(t testing.TB, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	// The test may have closed c.Client.
	if err := fixture.Revoke(ctx, c.NewClient(t, palisade.Config{}), key); err != nil {
		t.Fatalf("palisadetest: cannot revoke %q: %v", key, err)
	}
}

// NewClient returns an additional client for this cluster, and closes that client when the test ends. Unlike
// [palisade.Client.Close], this frees locks that the test has not released. The client ignores config.URL. After
// [Start], it also ignores the credentials and the cluster ID in the environment. NewClient fails the test if config is
// invalid.
func (c *Cluster) NewClient(t testing.TB, config palisade.Config) *palisade.Client {
	t.Helper()
	config.URL, config.IgnoreEnvironment = c.URL, config.IgnoreEnvironment || c.order != nil
	client, err := palisade.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.mu.Lock()
		isDown := c.isInterrupted
		c.mu.Unlock()
		_ = fixture.Stop(client, isDown)
	})
	return client
}

func launch(program string) (_ *Cluster, stop func() error, _ error) {
	command := exec.Command(program, "dev", "--temporary")
	// Settings for a real cluster must not reach this one.
	command.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "PALISADE_") })
	var log bytes.Buffer
	command.Stderr, command.WaitDelay = &log, time.Second
	stdin, err := command.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	stdout, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("palisadetest: cannot run %s (%w); "+
			"hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path", program, err)
	}
	kill := time.AfterFunc(patience, func() { _ = command.Process.Kill() })
	stop = func() error {
		kill.Reset(patience)
		defer kill.Stop()
		_ = stdin.Close()
		if err := command.Wait(); err != nil {
			return fmt.Errorf("%w\n%s", err, &log)
		}
		return nil
	}
	lines := bufio.NewReader(stdout)
	line, _ := lines.ReadBytes('\n')
	kill.Stop()
	var ready struct{ URL, Endpoints string }
	if json.Unmarshal(line, &ready) != nil || ready.URL == "" {
		return nil, nil, fmt.Errorf("palisadetest: `%s dev --temporary` did not start a cluster (%w); "+
			"hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path",
			program, cmp.Or(stop(), fmt.Errorf("printed %q instead of a URL", line)))
	}
	order := func(command, state string) error {
		if _, err := fmt.Fprintln(stdin, command); err != nil {
			return errors.New("it has stopped")
		}
		kill.Reset(patience)
		defer kill.Stop()
		if line, _ := lines.ReadString('\n'); line != `{"state":"`+state+"\"}\n" {
			return fmt.Errorf("%s did not confirm", program)
		}
		return nil
	}
	return &Cluster{URL: ready.URL, Endpoints: ready.Endpoints, order: order}, stop, nil
}
