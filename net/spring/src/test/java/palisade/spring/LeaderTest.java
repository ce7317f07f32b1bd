package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.leader.event.OnRevokedEvent;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.util.CheckedRunnable;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import palisade.Grant;

final class LeaderTest extends NodeTest {
    /** A candidate that records its callbacks. */
    private final class Member extends DefaultCandidate {
        final BlockingQueue<Context> granted = new LinkedBlockingQueue<>();
        final BlockingQueue<Context> revoked = new LinkedBlockingQueue<>();
        final PalisadeLeaderInitiator initiator;
        volatile CheckedRunnable<InterruptedException> work = () -> { };
        volatile CheckedRunnable<InterruptedException> cleanUp = () -> { };

        Member(PalisadeLockRegistry registry) {
            initiator = new PalisadeLeaderInitiator(registry, this);
            closing(initiator::stop);
        }

        Context lead() throws InterruptedException {
            initiator.start();
            return granted.take();
        }

        @Override
        public void onGranted(Context context) {
            granted.add(context);
            try {
                work.run();
            } catch (InterruptedException e) {
                // Applications swallow interrupts too.
            }
        }

        @Override
        public void onRevoked(Context context) {
            revoked.add(context);
            cleanUp.unchecked().run();
        }
    }

    private Member standby() throws Exception {
        var relay = closing(new Relay());
        var hasAsked = new CountDownLatch(1);
        relay.beforeResponseTo("/locks/describe", hasAsked::countDown);
        var member = new Member(registry(relay.builder()));
        member.initiator.start();
        hasAsked.await();
        return member;
    }

    @Test
    void theRevocationAndItsEventFinishUndisturbedBeforeTheRelease() throws Exception {
        var leader = new Member(registry());
        var mayFinish = new CountDownLatch(1);
        var heldAtEvent = new CompletableFuture<Boolean>();
        leader.cleanUp = mayFinish::await;
        var grant = new CompletableFuture<Grant>();
        leader.initiator.setApplicationEventPublisher(event -> {
            if (event instanceof OnRevokedEvent) {
                heldAtEvent.complete(grant.join().isValid());
            }
        });
        var term = leader.lead();
        grant.complete(leader.initiator.grant().orElseThrow());
        var next = standby();
        leader.initiator.getContext().yield();
        leader.revoked.take();
        var stopped = new CountDownLatch(1);
        leader.initiator.stop(stopped::countDown);
        assertFalse(term.isLeader());
        assertTrue(next.granted.isEmpty() && client.isLocked(lockKey("leader")) && stopped.getCount() == 1);
        mayFinish.countDown();
        stopped.await();
        assertTrue(heldAtEvent.get());
        assertTrue(next.granted.take().isLeader());
        assertEquals(0, warningsWith("failed for the role"));
    }

    @Test
    void aLeaderThatCannotUnlockIsStillRevokedAndCampaignsAgain() throws Exception {
        var relay = closing(new Relay());
        var leader = new Member(registry(relay.builder().ttl(Duration.ofSeconds(2))));
        var term = leader.lead();
        var next = standby();
        relay.isDown = true;
        next.granted.take();
        assertFalse(term.isLeader());
        assertSame(term, leader.revoked.take());
        relay.isDown = false;
        next.initiator.stop();
        leader.granted.take();
    }

    @Test
    void aLockThatWasRemovedAndTakenAgainLeavesOneLeader() throws Exception {
        var leader = new Member(registry());
        leader.work = new CountDownLatch(1)::await;
        var term = leader.lead();
        var next = standby();
        cluster.revoke(lockKey("leader"));
        assertFalse(leader.initiator.getContext().isLeader());
        leader.revoked.take();
        next.granted.take();
        next.initiator.stop();
        var later = leader.granted.take();
        term.yield();
        assertFalse(term.isLeader());
        assertTrue(later.isLeader());
    }

    @Test
    void failingCallbacksDoNotEndTheCampaign() throws Exception {
        var leader = new Member(registry());
        leader.work = () -> {
            throw new NoClassDefFoundError("test");
        };
        leader.cleanUp = leader.work;
        assertSame(leader.lead(), leader.revoked.take());
        leader.granted.take();
    }

    @Test
    void anInitiatorCanBeStoppedByItsCallbackAndStartedAgain() throws Exception {
        var leader = new Member(registry());
        leader.work = leader.initiator::stop;
        assertSame(leader.lead(), leader.revoked.take());
        assertFalse(leader.initiator.isRunning());
        leader.work = () -> { };
        assertTrue(leader.lead().isLeader());
    }

    @Test
    void aCampaignKeepsTheJvmRunning() throws Exception {
        var leader = new Member(registry());
        var isDaemon = new CompletableFuture<Boolean>();
        leader.work = () -> isDaemon.complete(Thread.currentThread().isDaemon());
        aside(leader::lead);
        assertFalse(isDaemon.get());
    }

    @Test
    void aShutdownDoesNotWaitForTheRevocationThatStartedIt() throws Exception {
        for (boolean isLost : new boolean[] {false, true}) {
            var leader = new Member(registry());
            var hasStopped = new CompletableFuture<Boolean>();
            Runnable shutdown = () -> leader.initiator.stop(() -> hasStopped.complete(true));
            leader.cleanUp = () -> {
                // System.exit waits for a shutdown hook, whereas closing a context uses the calling thread.
                CompletableFuture.runAsync(shutdown, isLost ? hook -> new Thread(hook).start() : Runnable::run).join();
                hasStopped.complete(false);
            };
            var term = leader.lead();
            if (isLost) {
                cluster.revoke(lockKey("leader"));
            }
            term.yield();
            assertTrue(hasStopped.get());
        }
    }

    @Test
    void springsInitiatorAndOursExcludeEachOther() throws Exception {
        var old = new LockRegistryLeaderInitiator(registry());
        old.setApplicationEventPublisher(event -> { });
        old.start();
        until(old.getContext()::isLeader);
        var next = standby();
        old.stop();
        next.granted.take();
    }

    @Test
    void aStandbyStaysOutOfTheQueueWhereItCouldBeElectedAfterItsDeath() throws Exception {
        new Member(registry()).lead();
        standby();
        assertEquals(0, client.describe(lockKey("leader")).waiting());
    }

    @Test
    void aCallbackThatYieldsIsInterruptedOnlyByALaterStop() throws Exception {
        var leader = new Member(registry());
        var wasInterrupted = new CompletableFuture<Boolean>();
        leader.work = () -> {
            leader.initiator.getContext().yield();
            wasInterrupted.complete(Thread.currentThread().isInterrupted());
            new CountDownLatch(1).await();
        };
        var term = leader.lead();
        assertFalse(wasInterrupted.get() || term.isLeader());
        leader.initiator.stop();
        leader.revoked.take();
    }

    @Test
    void theDefaultTtlDoesNotEndALeadership() throws Exception {
        var registry = registry();
        registry.setDefaultLockTtl(Duration.ofMillis(1));
        var term = new Member(registry).lead();
        registry.obtain("later").lock();
        until(() -> !client.isLocked(lockKey("later")));
        assertTrue(term.isLeader());
    }

    @Test
    void aClosingApplicationRevokesFirstAndKeepsTheLockUntilItsExecutorsHaveDrained() throws Exception {
        for (boolean drainsWhenDestroyed : new boolean[] {false, true}) {
            var executor = new ThreadPoolTaskExecutor();
            executor.setWaitForTasksToCompleteOnShutdown(drainsWhenDestroyed);
            executor.setAwaitTerminationSeconds(100);
            var leader = new Member(registry());
            var application = application(properties());
            application.registerBean("executor", ThreadPoolTaskExecutor.class, () -> executor);
            application.registerBean(PalisadeLeaderInitiator.class, () -> leader.initiator,
                    definition -> definition.setDependsOn("executor"));
            application.refresh();
            leader.granted.take();
            var started = new CountDownLatch(1);
            var wasHeld = executor.submit(() -> {
                started.countDown();
                leader.revoked.take();
                until(() -> drainsWhenDestroyed ? executor.getThreadPoolExecutor().isShutdown()
                        : !executor.isRunning());
                return client.isLocked(lockKey("leader"));
            });
            started.await();
            application.close();
            assertTrue(wasHeld.get());
            assertFalse(client.isLocked(lockKey("leader")));
        }
    }
}
