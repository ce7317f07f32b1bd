package palisadelock

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// newProject makes a user's project outside the checkout. The project has pinned versions of client-go and
// controller-runtime, and has not installed Palisade yet.
func newProject(t *testing.T, sources ...string) string {
	folder := filepath.Join(t.TempDir(), "operator")
	check(t, os.Mkdir(folder, 0o700))
	clone, err := filepath.Abs("../..")
	check(t, err)
	check(t, os.Symlink(clone, filepath.Join(folder, "../palisade")))

	write := func(name, text string) { check(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600)) }
	pinned := "testdata/" + cmp.Or(os.Getenv("PALISADE_TEST_PROJECT"), "oldest")
	ours := regexp.MustCompile(`(?m)^(module .*|replace .*|.* v0\.0\.0( // indirect)?)$`)
	write("go.mod", "module operator\n"+ours.ReplaceAllString(read(t, pinned+"/go.mod"), ""))
	write("go.sum", read(t, pinned+"/go.sum"))
	for i, source := range sources {
		write(fmt.Sprint(i, ".go"), source)
	}
	return folder
}

// installAndRun returns the manual's commands as a script that takes the project's folder in $0.
func installAndRun(t *testing.T) string { return "cd \"$0\"\n" + snippets(t, withElector, "sh")[0] }

func build(t *testing.T, sources ...string) string {
	folder := newProject(t, sources...)
	execute(t, nil, "sh", "-ec", strings.Replace(installAndRun(t), "go run", "go build -ldflags=-s", 1), folder)
	return filepath.Join(folder, "operator")
}

// version returns the version of a module, or of "go", that the go.mod in this folder requires.
func version(t *testing.T, folder, module string) string {
	return regexp.MustCompile(`\s` + module + ` (\S+)`).FindStringSubmatch(read(t, folder+"/go.mod"))[1]
}

func TestTheManualNamesTheTestedVersions(t *testing.T) {
	for _, module := range []string{"go", "k8s.io/client-go"} {
		if needed, tested := version(t, ".", module), version(t, "testdata/oldest", module); needed != tested {
			t.Errorf("users need %s %s, but the oldest project has %s", module, needed, tested)
		}
	}
	for _, project := range []string{"testdata/oldest", "testdata/newest"} {
		row := fmt.Sprintf("| %s | %s | %s |", version(t, project, "k8s.io/client-go"),
			version(t, project, "sigs.k8s.io/controller-runtime"), strings.TrimSuffix(version(t, project, "go"), ".0"))
		if !strings.Contains(read(t, readme), row) {
			t.Error("the README lacks the row", row)
		}
	}
}

// The latest client-go may need a newer Go than the user has.
func TestANewProjectGetsOnlyTheAdaptersOwnRequirements(t *testing.T) {
	folder := newProject(t, snippets(t, withElector, "go")[0])
	execute(t, nil, "sh", "-ec", `cd "$0"; rm go.mod go.sum; go mod init operator`, folder)
	execute(t, nil, "sh", "-ec", strings.Replace(installAndRun(t), "go run", "go list -deps", 1), folder)
	if got := version(t, folder, "k8s.io/client-go"); got != version(t, ".", "k8s.io/client-go") {
		t.Error("the project has client-go", got)
	}
	if strings.Contains(read(t, "go.mod"), "controller-runtime") {
		t.Error("the adapter requires controller-runtime")
	}
}
