package palisadetest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"palisade.invalid/palisade"
)

func needProgram(t testing.TB) {
	if _, err := exec.LookPath(cmp.Or(os.Getenv("PALISADE_BIN"), "palisade")); err != nil {
		fmt.Println("SKIPPED", t.Name()+": PALISADE_BIN names no program")
		t.SkipNow()
	}
}

func TestEachClusterIsNewIgnoresTheEnvironmentAndEndsWithItsTest(t *testing.T) {
	needProgram(t)
	t.Setenv("PALISADE_URL", "not a URL")
	t.Setenv("PALISADE_CLUSTER_ID", "0123456789abcdef")
	t.Setenv("PALISADE_TOKEN_FILE", filepath.Join(t.TempDir(), "missing"))
	t.Setenv("PALISADE_AUTHORITIES", filepath.Join(t.TempDir(), "missing"))
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	t.Run("two clusters", func(t *testing.T) {
		for range 2 {
			cluster := Start(t)
			if _, err := cluster.Client.TryLock(context.Background(), "k", palisade.LockOptions{Advisory: true}); err != nil {
				t.Fatal(err)
			}
			if locked, err := cluster.NewClient(t, palisade.Config{}).IsLocked(context.Background(), "k"); !locked {
				t.Fatal("a further client does not see the lock:", err)
			}
		}
	})
	if left, _ := os.ReadDir(temporary); len(left) > 0 {
		t.Error("files are left:", left)
	}
}

func TestAProgramThatStartsNoClusterIsExplained(t *testing.T) {
	old := filepath.Join(t.TempDir(), "old")
	if err := os.WriteFile(old, []byte("#!/bin/sh\necho unexpected argument >&2\nexit 2\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	for program, words := range map[string]string{old + ".missing": "set PALISADE_BIN", old: "unexpected argument"} {
		if _, _, err := launch(program); err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("got %v, want %q", err, words)
		}
	}
}

// BenchmarkStart measures the time until a new cluster has granted its first lock.
func BenchmarkStart(b *testing.B) {
	needProgram(b)
	for range b.N {
		if _, err := Start(b).Client.Lock(context.Background(), "k", palisade.LockOptions{Advisory: true}); err != nil {
			b.Fatal(err)
		}
	}
	b.StopTimer()
}
