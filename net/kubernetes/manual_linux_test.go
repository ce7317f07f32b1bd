package palisadelock

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"palisade.invalid/palisade/palisadetest"
)

const (
	manual      = "../../docs/clients/kubernetes.md"
	readme      = "README.md"
	withElector = "With client-go"
	withManager = "With controller-runtime"
)

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// snippets returns the code blocks of one section of the manual or the README.
func snippets(t *testing.T, heading, language string) (blocks []string) {
	_, section, _ := strings.Cut(read(t, manual)+read(t, readme), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

// manualProgram leaves it to another file to define the work.
func manualProgram(t *testing.T, heading string) string {
	return strings.Replace(snippets(t, heading, "go")[0], "func work(", "func manualWork(", 1)
}

func execute(t *testing.T, env []string, program string, arguments ...string) {
	t.Helper()
	command := exec.Command(program, arguments...)
	command.Env = append(os.Environ(), env...)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", command, err, output)
	}
}

// A trial is one run of a program of the manual, which reaches its cluster through a gateway.
type trial struct {
	*process
	cluster *palisadetest.Cluster
	gateway *httptest.Server
}

func startTrial(t *testing.T, fault, program string, arguments ...string) trial {
	t.Parallel()
	cluster := start(t)
	target, err := url.Parse(cluster.URL)
	check(t, err)
	gateway := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
	t.Cleanup(gateway.Close)
	// A manager needs a kubeconfig, but its election must not need the API server.
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		t.Error("the program has asked Kubernetes for", request.URL)
	}))
	t.Cleanup(api.Close)
	env := append(os.Environ(), "PALISADE_URL="+gateway.URL, "FAULT="+fault, "KUBECONFIG="+kubeconfig(t, api.URL))
	p := spawn(t, env, program, arguments...)
	if fault != "fails" {
		p.says(t, "leading with fence {operator}/leader@")
	}
	return trial{p, cluster, gateway}
}

func (r trial) exits(t *testing.T, status int, pattern string) {
	t.Helper()
	if _ = r.Wait(); r.ProcessState.ExitCode() != status || !regexp.MustCompile(pattern).Match(r.log.Bytes()) {
		t.Fatalf("got %v, want status %d and %q", r.ProcessState, status, pattern)
	}
}

func (r trial) hasResigned(t *testing.T) {
	_, err := r.cluster.Client.TryCampaign(background, key, "next")
	check(t, err)
}

func (r trial) evict(t *testing.T) {
	leader, err := r.cluster.Client.Leader(background, key)
	check(t, err)
	execute(t, nil, program(), "--endpoints", r.cluster.Endpoints, "evict", leader.SessionID, "--reason", "a test")
}

func TestTheManualsElector(t *testing.T) { testProgram(t, withElector) }

func TestTheManualsManager(t *testing.T) { testProgram(t, withManager) }

func testProgram(t *testing.T, heading string) {
	// A manager also logs "leader election lost" in quotes at every graceful stop.
	const lost = "stopped leading: .*(no longer held|evicted)|leader election lost\n"
	binary := build(t, manualProgram(t, heading)+"var work = WithFault(manualWork)", read(t, "testdata/faulty.go"))
	t.Parallel()
	t.Run("installs and runs as written", func(t *testing.T) {
		r := startTrial(t, "", "sh", "-ec", installAndRun(t), newProject(t, snippets(t, heading, "go")[0]))
		r.evict(t)
		r.exits(t, 1, lost)
	})
	t.Run("resigns at a signal", func(t *testing.T) {
		r := startTrial(t, "", binary)
		check(t, r.Process.Signal(syscall.SIGTERM))
		r.exits(t, 0, "")
		r.hasResigned(t)
	})
	t.Run("reports failed work", func(t *testing.T) {
		r := startTrial(t, "fails", binary)
		r.exits(t, 1, "the work has failed")
		r.hasResigned(t)
	})
	t.Run("reports a loss", func(t *testing.T) {
		r := startTrial(t, "", binary)
		r.evict(t)
		r.exits(t, 1, lost)
	})
	t.Run("waits for slow work only until a loss", func(t *testing.T) {
		r := startTrial(t, "lingers", binary)
		check(t, r.Process.Signal(syscall.SIGTERM))
		r.says(t, "lingers")
		r.evict(t)
		r.exits(t, 1, lost)
	})
	if heading == withManager {
		t.Run("waits for slow work only for the grace period", func(t *testing.T) {
			r := startTrial(t, "lingers", binary)
			check(t, r.Process.Signal(syscall.SIGTERM))
			r.exits(t, 1, "grace period of 30s")
			r.hasResigned(t)
		})
	}
	t.Run("exits in an outage", func(t *testing.T) {
		r := startTrial(t, "lingers", binary)
		check(t, r.gateway.Config.Close())
		r.exits(t, 1, lost)
	})
}
