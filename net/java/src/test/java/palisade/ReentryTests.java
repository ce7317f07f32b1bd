package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lose;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import palisade.Suite.Aside;

/** Which thread has a lock, and when the client forgets that. */
final class ReentryTests {
    private static final LockOptions REENTRANT = LockOptions.advisory().reentrant();

    private final String key = Suite.prefix() + "k";

    private static WeakReference<Claim> ended(Lock lock, Consumer<Lock> end) throws Exception {
        end.accept(lock);
        until(() -> !lock.isValid());
        return new WeakReference<>(lock.claim);
    }

    void anEndedLockBecomesGarbage() throws Exception {
        try (var client = client()) {
            var claims = List.of(ended(client.lock(key + 1, REENTRANT), Suite::lose),
                    ended(client.lock(key + 2, REENTRANT), Lock::close),
                    ended(client.lock(key + 3, REENTRANT.maxHold(Duration.ofMillis(1))), lock -> { }));
            until(() -> {
                System.gc();
                return claims.stream().allMatch(claim -> claim.get() == null);
            });
        }
    }

    void aThreadThatExpectsALossGetsANewGrant() throws Exception {
        try (var client = client()) {
            var brief = client.lock(key, REENTRANT.maxHold(Duration.ofMillis(1)));
            lossOf(brief);
            var lost = client.lock(key, REENTRANT);
            lose(lost);
            check(!client.holds(key), "a lost lock is not held");
            var last = client.lock(key, REENTRANT);
            fails(LostException.class, brief::close);
            fails(LostException.class, lost::close);
            equal(client.lock(key, REENTRANT).checkedFence(), last.fence());
            has(last, last.fence());
        }
    }

    void aThreadMayWaitForALockThatItHasPassedOn() throws Exception {
        try (var client = client()) {
            var first = client.lock(key, LockOptions.advisory());
            var closer = new Aside<>(() -> {
                until(() -> client.describe(key).waiting() == 1);
                first.close();
                return null;
            });
            check(client.lock(key, LockOptions.advisory()).epoch() > first.epoch(), "a new grant");
            closer.get();
        }
    }

    void aViewKeepsTheRulesOfTheJdksLock() throws Exception {
        try (var client = client()) {
            var view = client.lockView(key, LockOptions.advisory().timeout(Duration.ZERO));
            Thread.currentThread().interrupt();
            view.lock();
            check(view.tryLock(), "it is re-entrant");
            fails(InterruptedException.class, view::lockInterruptibly);
            equal(new Aside<>(() -> view.tryLock(-1, TimeUnit.SECONDS)).get(), false);
            new Aside<>(Executors.callable(view::unlock)).fails(IllegalMonitorStateException.class);
            has(fails(IllegalStateException.class, () -> client.lock(key, LockOptions.advisory())), "already holds");
            var next = new Aside<>(() -> {
                view.lock();
                lose(view.grant());
                return fails(LostException.class, view::unlock);
            });
            view.unlock();
            until(() -> client.describe(key).waiting() == 1);
            // An interrupted thread does not wait for the release, which the other thread's loss could overtake.
            Thread.currentThread().interrupt();
            view.unlock();
            check(Thread.interrupted(), "the interrupt is kept");
            next.get();
            fails(IllegalMonitorStateException.class, view::unlock);
        }
    }

    void viewsOfAKeyShareTheirHoldsAndLeaveNothingBehind() throws Exception {
        try (var client = client(); var other = client()) {
            client.lockView(key, REENTRANT).lock();
            client.lockView(key, REENTRANT).lock();
            fails(IllegalMonitorStateException.class, other.lockView(key, REENTRANT)::unlock);
            fails(IllegalMonitorStateException.class, client.lockView(key + "/other", REENTRANT)::unlock);
            client.lockView(key, REENTRANT).unlock();
            client.lockView(key, REENTRANT).grant().check();
            client.lockView(key, REENTRANT).unlock();
            check(!client.isLocked(key) && client.viewLevels.isEmpty(), "the key is free and forgotten");
        }
    }

    void aViewAndAWrapperReportALockThatHasRunOut() throws Exception {
        try (var client = client()) {
            var brief = REENTRANT.maxHold(Duration.ofMillis(1));
            var view = client.lockView(key, brief);
            view.lock();
            lossOf(view.grant());
            fails(LostException.class, view::lock);
            check(!client.holds(key), "a thread that has asked gets a new grant");
            view.lock();
            lossOf(view.grant());
            fails(LostException.class, view::unlock);
            fails(LostException.class, view::unlock);
            var wrapped = client.locked((String id) -> id, id -> brief, (id, lock) -> {
                lossOf(lock);
                return fails(LostException.class, () -> client.lock(key, REENTRANT));
            });
            fails(LostException.class, () -> wrapped.call(key));
            client.lock(key, REENTRANT).close();
        }
    }
}
