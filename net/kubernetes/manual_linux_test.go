package palisadelock

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"palisade.invalid/palisade/palisadetest"
)

func read(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// snippets returns the code blocks of one section of the manual.
func snippets(t *testing.T, heading, language string) (blocks []string) {
	_, section, _ := strings.Cut(read(t, "../../docs/clients/kubernetes.md"), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

// manualProgram leaves it to another file to define the work.
func manualProgram(t *testing.T, heading string) string {
	return strings.NewReplacer(
		"func work(", "func manualWork(",
		"sigs.k8s.io/controller-runtime", "palisade.invalid/palisadelock/testdata/ctrl",
	).Replace(snippets(t, heading, "go")[0])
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

func build(t *testing.T, sources ...string) string {
	// Imports with a major version resolve only below a go.mod.
	folder, err := os.MkdirTemp(".", "build")
	check(t, err)
	defer os.RemoveAll(folder)
	for i, source := range sources {
		check(t, os.WriteFile(fmt.Sprintf("%s/%d.go", folder, i), []byte(source), 0o600))
	}
	binary := filepath.Join(t.TempDir(), "controller")
	execute(t, nil, "go", "build", "-ldflags=-s -w", "-o", binary, "./"+folder)
	return binary
}

// A trial is one run of a program of the manual, which reaches its cluster through a gateway.
type trial struct {
	*process
	cluster *palisadetest.Cluster
	gateway *httptest.Server
}

func startTrial(t *testing.T, binary, fault string) trial {
	t.Parallel()
	cluster := start(t)
	target, err := url.Parse(cluster.URL)
	check(t, err)
	gateway := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
	t.Cleanup(gateway.Close)
	p := spawn(t, []string{"PALISADE_URL=" + gateway.URL, "FAULT=" + fault}, binary)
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

func TestTheManualsElector(t *testing.T) { testProgram(t, "With client-go") }

func TestTheManualsManager(t *testing.T) { testProgram(t, "With controller-runtime") }

func testProgram(t *testing.T, heading string) {
	const lost = "stopped leading: .*(no longer held|evicted)|leader election lost"
	binary := build(t, manualProgram(t, heading), read(t, "testdata/faulty.go"))
	t.Parallel()
	t.Run("resigns at a signal", func(t *testing.T) {
		r := startTrial(t, binary, "")
		check(t, r.Process.Signal(syscall.SIGTERM))
		r.exits(t, 0, "")
		r.hasResigned(t)
	})
	t.Run("reports failed work", func(t *testing.T) {
		r := startTrial(t, binary, "fails")
		r.exits(t, 1, "the work has failed")
		r.hasResigned(t)
	})
	t.Run("reports a loss", func(t *testing.T) {
		r := startTrial(t, binary, "")
		r.evict(t)
		r.exits(t, 1, lost)
	})
	t.Run("waits for slow work only until a loss", func(t *testing.T) {
		r := startTrial(t, binary, "lingers")
		check(t, r.Process.Signal(syscall.SIGTERM))
		r.says(t, "lingers")
		r.evict(t)
		r.exits(t, 1, lost)
	})
	t.Run("exits in an outage", func(t *testing.T) {
		r := startTrial(t, binary, "lingers")
		check(t, r.gateway.Config.Close())
		r.exits(t, 1, lost)
	})
}
