package palisade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// blocks returns the manual's code in one language.
func blocks(t *testing.T, language string) (found []string) {
	page, err := os.ReadFile("../../docs/clients/go.md")
	check(t, err)
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		found = append(found, match[1])
	}
	return found
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	command := exec.Command("sh", "-ec", script)
	command.Dir = dir
	output, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, output)
	}
	return string(output)
}

// project makes an empty project with one file, beside a repository that has this module.
func project(t *testing.T, source string) string {
	root := t.TempDir()
	clone, app := filepath.Join(root, "palisade"), filepath.Join(root, "app")
	check(t, os.CopyFS(filepath.Join(clone, "net/go"), os.DirFS(".")))
	check(t, os.Mkdir(app, 0o700))
	check(t, os.WriteFile(filepath.Join(app, "main.go"), []byte(source), 0o600))
	// Git finds the manual's server in that folder, and nothing is fetched from anywhere else.
	t.Setenv("GIT_CONFIG_GLOBAL", writeFile(t, fmt.Sprintf("[user]\nname = test\nemail = test@example.com\n"+
		"[protocol]\nallow = never\n[protocol \"file\"]\nallow = always\n"+
		"[url \"file://%s\"]\ninsteadOf = https://git.example.com/you/palisade\n", clone)))
	t.Setenv("GOPROXY", "off")
	t.Setenv("GOMODCACHE", filepath.Join(root, "modules"))
	t.Setenv("GOFLAGS", "-modcacherw")
	shell(t, clone, "git init -q -b main; git add .; git commit -qm all; ln -s palisade ../palisade.git")
	shell(t, app, "go mod init app")
	return app
}

func TestTheManualsProgramInstallsIntoAnEmptyProject(t *testing.T) {
	ways := blocks(t, "sh")
	equal(t, len(ways), 2)
	for _, install := range ways {
		app := project(t, blocks(t, "go")[0])
		shell(t, app, strings.Replace(install, "REPOSITORY_URL", "https://git.example.com/you/palisade", 1)+"go build")
		t.Run("and runs", func(t *testing.T) {
			needCluster(t)
			has(t, shell(t, app, "./app"), "write with fence report@")
		})
	}
}

// guardedWrite runs with the manual's examples, although the manual only names the call.
const guardedWrite = `
lock, err := client.Lock(ctx, "{import}/lock", palisade.LockOptions{Resource: "checkpoint"})
must(err)
defer lock.Unlock(ctx)
revision, err := lock.Set(ctx, "{import}/offset", "100")
must(err)
_, err = lock.Write(ctx, palisade.Write{
	Set:        map[string]string{"{import}/result": "complete"},
	Delete:     []string{"{import}/offset"},
	IfRevision: map[string]uint64{"{import}/offset": revision},
})
must(err)
`

func TestTheManualsExamplesRun(t *testing.T) {
	needCluster(t)
	source := `package main
		import ("context"; "errors"; "fmt"; "strconv"; "time"; "palisade.invalid/palisade")
		func work(ctx context.Context, fence string) error { fmt.Println("work", fence); return ctx.Err() }
		func must(err error) { if err != nil { panic(err) } }
		func main() {
			ctx := context.Background()
			client, err := palisade.New(palisade.Config{TTL: 10 * time.Second}) // A new fleet starts after TTL / 10.
			must(err)
			defer client.Close()
	`
	for _, example := range append(blocks(t, "go"), guardedWrite) {
		if !strings.HasPrefix(example, "package ") {
			source += "must(func() error {\n" + example + "return nil }())\n"
		}
	}
	app := project(t, source+"}")
	output := shell(t, app, blocks(t, "sh")[0]+"go run .")
	for _, line := range []string{"partition 5 starts at offset", "work scheduler@"} {
		equal(t, strings.Count(output, line), 1)
	}
}
