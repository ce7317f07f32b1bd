package palisadelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"palisade.invalid/palisade"
	"palisade.invalid/palisade/palisadetest"
)

const key = "{operator}/leader"

var background = context.Background()

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func program() string { return cmp.Or(os.Getenv("PALISADE_BIN"), "palisade") }

func start(t testing.TB) *palisadetest.Cluster {
	if _, err := exec.LookPath(program()); err != nil {
		fmt.Println("SKIPPED", t.Name()+": PALISADE_BIN names no program")
		t.SkipNow()
	}
	return palisadetest.Start(t)
}

func awaitWaiters(t testing.TB, cluster *palisadetest.Cluster, want int) {
	t.Helper()
	for {
		state, err := cluster.Client.Describe(background, key)
		if check(t, err); state.Waiting == want {
			return
		}
	}
}

// An elector is client-go's, running in this process.
type elector struct {
	*Lock
	cancel  context.CancelFunc
	led     chan context.Context // Gets the lock's context, which does not depend on the elector's.
	leaders chan string
	stopped chan struct{}
}

func newLock(t *testing.T, cluster *palisadetest.Cluster, identity string) *Lock {
	lock, err := New(cluster.NewClient(t, palisade.Config{TTL: time.Hour}), key, identity)
	check(t, err)
	return lock
}

// patient has times that no test can wait out.
var patient = leaderelection.LeaderElectionConfig{
	LeaseDuration: 30 * time.Minute, RenewDeadline: 20 * time.Minute, RetryPeriod: 10 * time.Millisecond,
}

// hasty gives up after a second.
var hasty = leaderelection.LeaderElectionConfig{
	LeaseDuration: 2 * time.Second, RenewDeadline: time.Second, RetryPeriod: 100 * time.Millisecond,
}

func run(t *testing.T, lock *Lock, config leaderelection.LeaderElectionConfig) *elector {
	ctx, cancel := context.WithCancel(background)
	e := &elector{lock, cancel, make(chan context.Context, 1), make(chan string, 100), make(chan struct{})}
	config.Lock, config.Callbacks = lock, leaderelection.LeaderCallbacks{
		OnStartedLeading: func(context.Context) {
			ctx, cancel := lock.Context(background)
			t.Cleanup(cancel)
			e.led <- ctx
		},
		OnStoppedLeading: func() { close(e.stopped) },
		OnNewLeader:      func(identity string) { e.leaders <- identity },
	}
	go leaderelection.RunOrDie(ctx, config)
	t.Cleanup(e.stop)
	return e
}

func (e *elector) stop() {
	e.cancel()
	<-e.stopped
}

func (e *elector) sees(t *testing.T, want string) {
	t.Helper()
	if got := <-e.leaders; got != want {
		t.Fatalf("%s sees the leader %q, not %q", e.identity, got, want)
	}
}

func TestReleaseOnCancelEndsTheContextAndThenPassesTheLeadOn(t *testing.T) {
	cluster, config := start(t), patient
	config.ReleaseOnCancel = true
	lock := newLock(t, cluster, "a")
	early, cancel := lock.Context(background)
	defer cancel()
	a := run(t, lock, config)
	leading := <-a.led
	b := run(t, newLock(t, cluster, "b"), config)
	awaitWaiters(t, cluster, 1)
	c := run(t, newLock(t, cluster, "c"), config)
	awaitWaiters(t, cluster, 2)
	b.sees(t, "a")
	c.sees(t, "a")
	if leading.Err() != nil || early.Err() != nil || b.Leadership() != nil {
		t.Fatal("a is not the only leader")
	}

	a.cancel()
	<-b.led
	for _, ctx := range []context.Context{leading, early} {
		if cause := context.Cause(ctx); !errors.Is(cause, palisade.ErrReleased) {
			t.Fatal("the context of the old leader:", cause)
		}
	}
	if b.Leadership().Epoch <= a.Leadership().Epoch {
		t.Fatal("the fence has not risen")
	}
	c.sees(t, "b")
	c.stop()
	awaitWaiters(t, cluster, 0)
}

func TestAnElectorThatStopsWithoutAReleaseLeadsOnlyForItsLeaseDuration(t *testing.T) {
	cluster := start(t)
	a := run(t, newLock(t, cluster, "a"), hasty)
	leading := <-a.led
	a.stop()
	<-run(t, newLock(t, cluster, "b"), patient).led
	if leading.Err() == nil {
		t.Fatal("the context of the old leader has not ended")
	}
}

func TestALostLeaderStopsBeforeItLeadsAgain(t *testing.T) {
	cluster := start(t)
	first := run(t, newLock(t, cluster, "a"), hasty)
	leading := <-first.led
	lost := first.Leadership()
	check(t, lost.Resign(background))
	<-leading.Done()
	// The election is vacant, and the elector goes on asking until its RenewDeadline.
	<-first.stopped
	if first.Leadership() != lost {
		t.Fatal("a renewal has won a new leadership")
	}

	if again := <-run(t, first.Lock, patient).led; again.Err() != nil || first.Leadership().Epoch <= lost.Epoch {
		t.Fatal("the next run has no new leadership:", again.Err())
	}
}

func TestANamesakeOfTheLeaderWaitsForItsTurn(t *testing.T) {
	cluster := start(t)
	old, err := cluster.Client.Campaign(background, key, "a")
	check(t, err)
	a := run(t, newLock(t, cluster, "a"), patient)
	awaitWaiters(t, cluster, 1)
	check(t, old.Proclaim(background, "renamed"))
	a.sees(t, "renamed")
	check(t, old.Resign(background))
	<-a.led
}

func TestAGrantThatTheElectorCannotUseIsPassedOn(t *testing.T) {
	cluster := start(t)
	lock := newLock(t, cluster, "a")
	passesOn := func() {
		next, err := cluster.Client.Campaign(background, key, "next")
		check(t, err)
		check(t, next.Resign(background))
	}
	wins := func(ctx context.Context) {
		for record := (&resourcelock.LeaderElectionRecord{HolderIdentity: "unknown"}); record.HolderIdentity != ""; {
			var err error
			record, _, err = lock.Get(ctx)
			check(t, err)
		}
	}
	ctx, cancel := context.WithCancel(background)
	wins(ctx)
	cancel()
	passesOn()

	wins(background)
	err := lock.Update(background, resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 3600})
	if err == nil || !strings.Contains(err.Error(), "twice the LeaseDuration") {
		t.Fatal("a lease that is shorter than the LeaseDuration:", err)
	}
	passesOn()
	if lock.Leadership() != nil {
		t.Fatal("the candidate has led")
	}
}

func TestARefusedCampaignAndBadArgumentsAreErrors(t *testing.T) {
	cluster := start(t)
	if _, err := New(cluster.Client, key, ""); err == nil {
		t.Fatal("an empty identity is accepted")
	}
	_, err := cluster.Client.Lock(background, key, palisade.LockOptions{Advisory: true})
	check(t, err)
	lock := newLock(t, cluster, "a")
	if _, _, err := lock.Get(background); err == nil || !strings.Contains(err.Error(), "class_mismatch") {
		t.Fatal("a campaign for a lock:", err)
	}
	if lock.Update(background, resourcelock.LeaderElectionRecord{HolderIdentity: "a"}) == nil {
		t.Fatal("a candidate that was not elected can lead")
	}
}
