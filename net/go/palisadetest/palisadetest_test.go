package palisadetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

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

// failures records what would fail a test.
type failures struct {
	testing.TB
	text string
}

func (f *failures) Fatalf(format string, args ...any) { f.text += fmt.Sprintf(format, args...) }

func TestRevokeEndsEveryKindOfHoldBeforeItReturns(t *testing.T) {
	needProgram(t)
	ctx, cluster := context.Background(), Start(t)
	// The fixture has not made this client, which will not renew during the test.
	client, err := palisade.New(palisade.Config{URL: cluster.URL, TTL: 5 * time.Minute, IgnoreEnvironment: true})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	take := func(key string, count int, options palisade.LockOptions) (holds []*palisade.Hold) {
		options.Advisory = true
		for range count {
			lock, err := client.Lock(ctx, key, options)
			if err != nil {
				t.Fatal(err)
			}
			holds = append(holds, lock.Hold)
		}
		return holds
	}
	revoke := func(key string, holds ...*palisade.Hold) {
		cluster.Revoke(t, key)
		for _, hold := range holds {
			if err := context.Cause(hold.Context()); !errors.Is(err, palisade.ErrLost) {
				t.Fatalf("%s: got %v", key, err)
			}
		}
	}
	places := take("pool", 3, palisade.LockOptions{Of: 3})
	revoke("lock", take("lock", 1, palisade.LockOptions{Quarantine: true})...)
	revoke("shared", take("shared", 101, palisade.LockOptions{Shared: true})...)
	if revoke("pool#0", places[0]); places[1].Err() != nil {
		t.Fatal("another key was lost too")
	}
	revoke("pool", places...)
	leadership, err := client.Campaign(ctx, "election", "")
	if err != nil {
		t.Fatal(err)
	}
	revoke("election", leadership.Hold)
	_, err = client.Once(ctx, palisade.Job{Key: "job", Slot: "v1"}, func(_ context.Context, run *palisade.Run) error {
		revoke("job", run.Hold)
		return nil
	})
	if !errors.Is(err, palisade.ErrLost) {
		t.Fatal("the job ended with", err)
	}
	unheld := &failures{TB: t}
	if cluster.Revoke(unheld, "lock"); !strings.Contains(unheld.text, `"lock": the key is not held`) {
		t.Fatalf("got %q", unheld.text)
	}
}

func TestAnAttachedClusterOutlastsItsTestAndRevokeSparesTheNextHolder(t *testing.T) {
	needProgram(t)
	for _, name := range strings.Fields("TOKEN TOKEN_FILE AUTHORITIES CLUSTER_ID") {
		t.Setenv("PALISADE_"+name, "")
	}
	ctx, cluster, options := context.Background(), Start(t), palisade.LockOptions{Advisory: true}
	next := make(chan *palisade.Lock, 1)
	t.Run("attached", func(t *testing.T) {
		attached := Attach(t, cluster.URL)
		first, err := attached.Client.Lock(ctx, "k", options)
		go func() {
			lock, _ := cluster.Client.Lock(ctx, "k", options)
			next <- lock
		}()
		for state := (palisade.Description{}); err == nil && state.Waiting == 0; {
			state, err = attached.Client.Describe(ctx, "k")
		}
		if attached.Revoke(t, "k"); err != nil || first.Err() == nil {
			t.Fatal("the lock was not revoked:", err)
		}
	})
	if err := (<-next).Unlock(ctx); err != nil {
		t.Fatal(err)
	}
}

var advisory = palisade.LockOptions{Advisory: true}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestALockSurvivesAnInterruption(t *testing.T) {
	needProgram(t)
	ctx, cluster := t.Context(), Start(t)
	lock := must(cluster.Client.Lock(ctx, "k", advisory))
	cluster.Resume(t)
	cluster.Interrupt(t)
	cluster.Interrupt(t)
	_, err := cluster.Client.Lock(ctx, "other", palisade.LockOptions{Advisory: true, Wait: -1})
	if !errors.Is(err, palisade.ErrUnavailable) {
		t.Fatal("got", err)
	}
	cluster.Resume(t)
	if err := lock.SetNote(ctx, "still held"); err != nil {
		t.Fatal(err)
	}
}

func TestAnInterruptedClusterIsNotAskedAtTheEndOfItsTest(t *testing.T) {
	needProgram(t)
	var cluster *Cluster
	t.Run("interrupted", func(t *testing.T) {
		cluster = Start(t)
		must(cluster.Client.Lock(t.Context(), "k", palisade.LockOptions{Advisory: true, Quarantine: true}))
		cluster.Interrupt(t)
	})
	if err := cluster.Client.Close(); err != nil {
		t.Fatal("the client has waited for the cluster:", err)
	}
	stopped := &failures{TB: t}
	if cluster.Resume(stopped); !strings.Contains(stopped.text, "it has stopped") {
		t.Fatalf("got %q", stopped.text)
	}
}

func TestAClusterThatCannotBeInterruptedFailsTheTest(t *testing.T) {
	old := filepath.Join(t.TempDir(), "old")
	script := "#!/bin/sh\necho '{\"url\":\"unix:/none\"}'\nwhile read -r _; do :; done\n"
	if err := os.WriteFile(old, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	cluster, stop, err := launch(old)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	defer func(usual time.Duration) { patience = usual }(patience)
	patience = time.Millisecond
	for words, cluster := range map[string]*Cluster{"a current `palisade`": cluster, "attached": Attach(t, "unix:/none")} {
		failed := &failures{TB: t}
		if cluster.Interrupt(failed); !strings.Contains(failed.text, words) {
			t.Errorf("got %q, want %q", failed.text, words)
		}
	}
}

func TestRevokeLeavesTheSessionsOfOtherFixturesAlone(t *testing.T) {
	needProgram(t)
	ours, theirs := Start(t), Start(t)
	lost := must(ours.Client.Lock(t.Context(), "k", advisory))
	kept := must(theirs.NewClient(t, palisade.Config{TTL: 5 * time.Minute}).Lock(t.Context(), "k", advisory))
	theirs.Interrupt(t)
	if ours.Revoke(t, "k"); lost.Err() == nil || kept.Err() != nil {
		t.Fatal("got", lost.Err(), "and", kept.Err())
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
