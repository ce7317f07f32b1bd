package palisadelock

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"palisade.invalid/palisade"
	"palisade.invalid/palisade/palisadetest"
)

const checkpoint = "{operator}/checkpoint"

func TestMain(m *testing.M) {
	if len(os.Args) == 7 && os.Args[1] == "candidate" {
		log.Fatal(candidate(os.Args[2], os.Args[3], os.Args[4:]))
	}
	os.Exit(m.Run())
}

// candidate is a controller. As the leader, it answers each line of its input by trying to write the checkpoint.
func candidate(identity, url string, ttlLeaseRetry []string) error {
	var times []time.Duration
	for _, text := range ttlLeaseRetry {
		duration, err := time.ParseDuration(text)
		if err != nil {
			return err
		}
		times = append(times, duration)
	}
	tied := strings.HasPrefix(url, "unix:")
	client, err := palisade.New(palisade.Config{URL: url, TTL: times[0], Tied: tied, IgnoreEnvironment: true})
	if err != nil {
		return err
	}
	lock, err := New(client, key, identity)
	if err != nil {
		return err
	}
	work := func(context.Context) {
		ctx, cancel := lock.Context(background)
		defer cancel()
		leadership := lock.Leadership()
		fmt.Println("leads")
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			ended := ctx.Err() != nil
			_, err := leadership.Set(background, checkpoint, identity)
			// The client knows nothing about a bare fence, so the cluster decides.
			_, atCluster := client.Set(background, checkpoint, identity, palisade.IfHeld(palisade.Fence(leadership.Fence)))
			fmt.Println("ended:", ended, "write:", outcome(err), "by fence:", outcome(atCluster))
		}
	}
	leaderelection.RunOrDie(background, leaderelection.LeaderElectionConfig{
		Lock: lock, LeaseDuration: times[1], RenewDeadline: times[1] * 2 / 3, RetryPeriod: times[2],
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: work, OnStoppedLeading: func() {},
			OnNewLeader: func(leader string) {
				if leader != identity {
					fmt.Println("follows", leader)
				}
			},
		},
	})
	time.Sleep(time.Hour) // The work goes on, as that of a careless program does.
	return errors.New("the test has not ended this process")
}

func outcome(err error) any {
	if errors.Is(err, palisade.ErrLost) {
		return "lost"
	}
	return err
}

type process struct {
	*exec.Cmd
	input  io.Writer
	output *bufio.Scanner
	log    *bytes.Buffer // Read it only after Wait.
}

// spawn runs a program until the test ends or dies.
func spawn(t testing.TB, env []string, program string, arguments ...string) *process {
	command := exec.Command(program, arguments...)
	log := new(bytes.Buffer)
	command.Env, command.Stderr = append([]string{}, env...), log
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := command.StdinPipe()
	check(t, err)
	output, err := command.StdoutPipe()
	check(t, err)
	check(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Kill()
		if _ = command.Wait(); t.Failed() {
			t.Logf("%s:\n%s", program, log)
		}
	})
	return &process{command, input, bufio.NewScanner(output), log}
}

func spawnCandidate(t testing.TB, identity, url, ttl, lease, retry string) *process {
	self, err := os.Executable()
	check(t, err)
	return spawn(t, nil, self, "candidate", identity, url, ttl, lease, retry)
}

func (p *process) says(t testing.TB, start string) {
	t.Helper()
	// Whether a candidate sees an earlier leader depends on timing.
	for p.output.Scan() && strings.HasPrefix(p.output.Text(), "follows") && !strings.HasPrefix(start, "follows") {
	}
	if !strings.HasPrefix(p.output.Text(), start) {
		t.Fatalf("got %q, want %q", p.output.Text(), start)
	}
}

func (p *process) writes(t testing.TB, want string) {
	t.Helper()
	_, err := io.WriteString(p.input, "\n")
	check(t, err)
	p.says(t, want)
}

// socket starts a proxy to which clients can tie their sessions, and returns its URL.
func socket(t testing.TB, cluster *palisadetest.Cluster) string {
	// The folder of a test may have too long a name for a socket.
	folder, err := os.MkdirTemp("", "tie")
	check(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	url := "unix:" + filepath.Join(folder, "socket")
	spawn(t, nil, program(), "proxy", "--endpoints", cluster.Endpoints, "--listen", url).says(t, "ready")
	return url
}

// No lease could expire while the test runs.
func TestACandidateSucceedsAKilledTiedLeader(t *testing.T) {
	cluster := start(t)
	url := socket(t, cluster)
	a := spawnCandidate(t, "a", url, "5m", "4m", "100ms")
	a.says(t, "leads")
	b := spawnCandidate(t, "b", url, "5m", "4m", "100ms")
	b.says(t, "follows a")
	check(t, a.Process.Kill())
	b.says(t, "leads")
	b.writes(t, "ended: false write: <nil> by fence: <nil>")
}

func TestAPausedLeaderWakesWithAnEndedContextAndCannotWrite(t *testing.T) {
	cluster := start(t)
	a := spawnCandidate(t, "a", cluster.URL, "6s", "3s", "100ms")
	a.says(t, "leads")
	a.writes(t, "ended: false write: <nil> by fence: <nil>")
	check(t, a.Process.Signal(syscall.SIGSTOP))
	b := spawnCandidate(t, "b", cluster.URL, "5m", "4m", "100ms")
	b.says(t, "leads")
	b.writes(t, "ended: false write: <nil> by fence: <nil>")

	check(t, a.Process.Signal(syscall.SIGCONT))
	a.writes(t, "ended: true write: lost by fence: lost")
	item, err := cluster.Client.Get(background, checkpoint)
	if check(t, err); item.Value != "b" {
		t.Fatal("the checkpoint is that of", item.Value)
	}
}

// No lease could expire while the test runs.
func TestADeadOrPausedStandbyDoesNotDelayTheNextLeader(t *testing.T) {
	cluster := start(t)
	leader, err := cluster.Client.Campaign(background, key, "first")
	check(t, err)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		// With this RetryPeriod, the standby has no request in flight at the signal.
		standby := spawnCandidate(t, signal.String(), cluster.URL, "5m", "4m", "2m")
		standby.says(t, "follows first")
		check(t, standby.Process.Signal(signal))
	}
	live := run(t, newLock(t, cluster, "live"), patient)
	live.sees(t, "first")
	check(t, leader.Resign(background))
	<-live.led
}

// BenchmarkSuccession measures the time from SIGKILL of a tied leader until the work of the next has begun, with the
// usual times of client-go.
func BenchmarkSuccession(b *testing.B) {
	cluster := start(b)
	url := socket(b, cluster)
	leader := spawnCandidate(b, "first", url, "30s", "15s", "2s")
	leader.says(b, "leads")
	var times []time.Duration
	for i := range b.N {
		next := spawnCandidate(b, fmt.Sprint(i), url, "30s", "15s", "2s")
		next.says(b, "follows")
		// An elector that has heard of a new leader sleeps for up to 2.2 times its RetryPeriod.
		time.Sleep(5 * time.Second)
		killed := time.Now()
		check(b, leader.Process.Kill())
		next.says(b, "leads")
		leader, times = next, append(times, time.Since(killed))
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
}
