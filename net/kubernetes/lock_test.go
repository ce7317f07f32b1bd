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

func need(t testing.TB, programs ...string) {
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			fmt.Println("SKIPPED", t.Name()+":", name, "is not installed")
			t.SkipNow()
		}
	}
}

func start(t testing.TB) *palisadetest.Cluster {
	need(t, program())
	return palisadetest.Start(t)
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
	lock, err := New(cluster.NewClient(t, palisade.Config{TTL: 5 * time.Minute}), key, identity)
	check(t, err)
	lock.recheck = time.Hour // Only the watch can tell of a vacancy.
	return lock
}

func heldBy(identity string) resourcelock.LeaderElectionRecord {
	return resourcelock.LeaderElectionRecord{HolderIdentity: identity, LeaseDurationSeconds: 150}
}

// patient has times that no test can wait out.
var patient = leaderelection.LeaderElectionConfig{
	LeaseDuration: 150 * time.Second, RenewDeadline: 100 * time.Second, RetryPeriod: 10 * time.Millisecond,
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

func isLost(t *testing.T, ctx context.Context) {
	t.Helper()
	if cause := context.Cause(ctx); !errors.Is(cause, palisade.ErrLost) {
		t.Fatal("the context does not report a loss:", cause)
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
	c := run(t, newLock(t, cluster, "c"), config)
	b.sees(t, "a")
	c.sees(t, "a")
	if leading.Err() != nil || early.Err() != nil || b.Leadership() != nil {
		t.Fatal("a is not the only leader")
	}

	a.cancel()
	select {
	case <-b.led:
	case <-c.led:
		b, c = c, b
	}
	for _, ctx := range []context.Context{leading, early} {
		if cause := context.Cause(ctx); cause != palisade.ErrReleased {
			t.Fatal("the context of the old leader:", cause)
		}
	}
	if b.Leadership().Epoch <= a.Leadership().Epoch {
		t.Fatal("the fence has not risen")
	}
	c.sees(t, b.identity)
}

func TestAnElectorThatStopsWithoutAReleaseLeadsOnlyForItsLeaseDuration(t *testing.T) {
	cluster := start(t)
	a := run(t, newLock(t, cluster, "a"), hasty)
	leading := <-a.led
	a.stop()
	<-run(t, newLock(t, cluster, "b"), patient).led
	isLost(t, leading)
}

func TestClosingTheClientEndsTheContextAndPassesTheLeadOnAfterTheRelease(t *testing.T) {
	cluster := start(t)
	for _, hasTriedToRenew := range []bool{false, true} {
		lock, closed := newLock(t, cluster, "a"), make(chan error)
		leading, cancel := lock.Context(background)
		defer cancel()
		_, _, err := lock.Get(background)
		check(t, err)
		check(t, lock.Update(background, heldBy("a")))
		ended := leading.Done()
		go func() { closed <- lock.client.Close() }()
		<-ended
		if err := context.Cause(leading); !errors.Is(err, palisade.ErrClosed) || errors.Is(err, palisade.ErrLost) {
			t.Fatal("the cause:", err)
		}
		if _, err := cluster.Client.TryCampaign(background, key, "next"); !errors.Is(err, palisade.ErrBusy) {
			t.Fatal("the lead has passed on under its work:", err)
		}
		if hasTriedToRenew && lock.Update(background, heldBy("a")) == nil {
			t.Fatal("the leadership was renewed after the signal")
		}
		if err := lock.Update(background, heldBy("")); !errors.Is(err, palisade.ErrClosed) {
			t.Fatal("the release:", err)
		}
		check(t, <-closed)
		next, err := cluster.Client.TryCampaign(background, key, "next")
		check(t, err)
		check(t, next.Resign(background))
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

func TestAnElectorCampaignsAgainOnceItsContextIsCanceled(t *testing.T) {
	cluster := start(t)
	for _, releases := range []bool{false, true} {
		lock, config, led := newLock(t, cluster, "a"), patient, make(chan *palisade.Leadership, 1)
		config.Lock, config.ReleaseOnCancel = lock, releases
		config.Callbacks.OnStoppedLeading = func() {}
		config.Callbacks.OnStartedLeading = func(context.Context) {
			leadership := lock.Leadership()
			led <- leadership
			resign(leadership)
		}
		reused, err := leaderelection.NewLeaderElector(config)
		check(t, err)
		var previous *palisade.Leadership
		for round := range 3 {
			ctx, cancel := lock.Context(background)
			if check(t, ctx.Err()); lock.Leadership() != previous {
				t.Fatal("the most recent leadership is forgotten")
			}
			reused.Run(ctx)
			previous = <-led
			for range 2 {
				late, cancelLate := lock.Context(background)
				if late.Err() == nil {
					t.Fatal("the old leader's work gets a live context in round", round)
				}
				cancelLate()
			}
			cancel()
		}
	}
}

func TestAReleaseIsALossOnlyIfTheLatestRenewalFailed(t *testing.T) {
	cluster := start(t)
	for _, recovers := range []bool{true, false} {
		lock := newLock(t, cluster, "a")
		ctx, cancel := lock.Context(background)
		defer cancel()
		_, _, err := lock.Get(ctx)
		check(t, err)
		check(t, lock.Update(ctx, heldBy("a")))
		if lock.Update(ctx, resourcelock.LeaderElectionRecord{HolderIdentity: "a", LeaseDurationSeconds: 3600}) == nil {
			t.Fatal("a renewal outlasts the session")
		}
		if recovers {
			check(t, lock.Update(ctx, heldBy("a")))
		}
		_ = lock.Update(ctx, heldBy(""))
		if cause := context.Cause(ctx); cause == nil || errors.Is(cause, palisade.ErrLost) == recovers {
			t.Fatal("recovers:", recovers, "cause:", cause)
		}
	}
}

func TestAStandbyTakesAVacancyThatItsWatchHasMissed(t *testing.T) {
	cluster := start(t)
	old, err := cluster.Client.Campaign(background, key, "old")
	check(t, err)
	lock, unwatched := newLock(t, cluster, "a"), &campaign{ctx: background}
	lock.recheck = 10 * time.Millisecond
	time.AfterFunc(time.Second, func() { resign(old) })
	_, err = lock.await(background, unwatched)
	check(t, err)
	check(t, unwatched.leadership.Err())
}

func TestANamesakeOfTheLeaderWaitsForItsTurn(t *testing.T) {
	cluster := start(t)
	old, err := cluster.Client.Campaign(background, key, "a")
	check(t, err)
	lock := newLock(t, cluster, "a")
	brief, cancel := context.WithTimeout(background, time.Second)
	defer cancel()
	if record, _, err := lock.Get(brief); err == nil {
		t.Fatal("the elector is told of", record)
	}
	a := run(t, lock, patient)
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
