package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;

/** What the JVM can do to the client's threads. */
final class RuntimeTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();

    /** Far more threads than carriers take locks, some of them inside {@code synchronized}. */
    static final class VirtualThreads {
        public static void main(String[] arguments) throws Exception {
            var pool = Executors.newVirtualThreadPerTaskExecutor();
            try (var client = client(); var kept = client.lock(Suite.prefix(), ADVISORY)) {
                var calls = new ArrayList<Callable<Boolean>>();
                for (int i = 0; i < 500; i++) {
                    String key = kept.key() + i;
                    Callable<Boolean> cycle = () -> {
                        try (var lock = client.lock(key, ADVISORY)) {
                            return lock.isValid();
                        }
                    };
                    calls.add(i % 10 > 0 ? cycle : () -> {
                        synchronized (cycle) {
                            return cycle.call();
                        }
                    });
                }
                for (var call : pool.invokeAll(calls)) {
                    equal(call.get(), true);
                }
            }
        }
    }

    /** A virtual thread queues for the client's lock, and then finds its only carrier busy. */
    static final class BusyCarrier {
        public static void main(String[] arguments) throws Exception {
            var pool = Executors.newVirtualThreadPerTaskExecutor();
            var hub = new Hub(null);
            var isBusy = new CompletableFuture<Void>();
            var hasQueued = new CompletableFuture<Void>();
            var platform = new Thread(() -> hub.run(() -> { }));
            hub.perform(() -> {
                pool.execute(() -> {
                    hasQueued.complete(null);
                    hub.run(() -> { });
                });
                hasQueued.join();
                pool.execute(() -> {
                    isBusy.complete(null);
                    while (true) {
                        Thread.onSpinWait();
                    }
                });
                isBusy.join();
                platform.start();
                while (platform.getState() == Thread.State.RUNNABLE) {
                    Thread.yield();
                }
            });
            platform.join();
        }
    }

    /** A listener that fails as it would with a full heap. */
    private static Runnable failingTwice() {
        var runs = new AtomicInteger();
        return () -> {
            if (runs.incrementAndGet() <= 2) {
                throw new OutOfMemoryError("of the test");
            }
        };
    }

    private static void launchOn(int carriers, Class<?> main) throws Exception {
        Suite.need("PALISADE_URL");
        Suite.launch(main, "-Djdk.virtualThreadScheduler.parallelism=" + carriers);
    }

    void virtualThreadsWithoutACarrierDoNotStallTheClient() throws Exception {
        launchOn(2, VirtualThreads.class);
    }

    void virtualThreadsThatLoseTheirCarrierInAMonitorDoNotStallTheClient() throws Exception {
        launchOn(1, BusyCarrier.class);
    }

    void aHoldIsCheckedWithoutTheClientsLock() throws Exception {
        try (var client = client(); var lock = client.lock(Suite.prefix(), ADVISORY)) {
            client.hub.run(() -> CompletableFuture.runAsync(() -> {
                lock.check();
                check(lock.isValid() && !lock.shouldStop(), "the lock has ended");
            }).join());
        }
    }

    void listenersRunOnceAndInOrderUnlessTheyAreCancelled() {
        var random = Suite.random();
        for (int round = 0; round < 200; round++) {
            var signal = new Signal();
            var listeners = new ArrayList<Signal.Listener>();
            var expected = new ArrayList<Integer>();
            var ran = new ArrayList<Integer>();
            while (listeners.size() < 6) {
                int number = listeners.size();
                expected.add(number);
                listeners.add(signal.listen(() -> {
                    ran.add(number);
                    listeners.forEach(Signal.Listener::cancel);
                    signal.set();
                }));
                while (random.nextBoolean()) {
                    Integer cancelled = random.nextInt(listeners.size());
                    listeners.get(cancelled).cancel();
                    expected.remove(cancelled);
                }
            }
            signal.set();
            signal.resume();
            equal(ran, expected);
        }
    }

    void aWorkerIsReusedWithoutItsInterruptAndEndsWithTheClient() throws Exception {
        var hub = new Hub(null);
        var first = new CompletableFuture<Thread>();
        hub.spawn(() -> first.complete(Thread.currentThread()));
        var worker = first.get();
        for (boolean isLocked : List.of(true, false, true)) {
            until(() -> worker.getState() == Thread.State.TIMED_WAITING);
            var isClean = new CompletableFuture<Boolean>();
            Runnable work = () -> {
                isClean.complete(Thread.currentThread() == worker && !worker.isInterrupted());
                worker.interrupt();
            };
            if (isLocked) {
                hub.run(() -> hub.spawn(work));
            } else {
                hub.spawn(work);
            }
            equal(isClean.get(), true);
        }
        hub.run(hub::stop);
        worker.join();
        equal(hub.threads.spawn(() -> { }), false);
    }

    void aLossIsToldAlthoughItsWatcherMeetsErrors() throws Exception {
        for (boolean hasMaxHold : List.of(true, false)) {
            try (var proxy = new FakeProxy(); var client = proxy.builder().ttl(Duration.ofSeconds(6)).build()) {
                proxy.script("/v1/locks/acquire", FakeProxy.GRANTED);
                var lock = client.lock("k", ADVISORY);
                var told = new CompletableFuture<LostException>();
                client.hub.run(() -> {
                    lock.level.over.listen(failingTwice());
                    lock.onLost(told::complete);
                    lock.claim.limitTo(hasMaxHold ? Duration.ofMillis(1) : null);
                });
                proxy.script(Request.RENEW, "502 <html>");
                has(told.get(), hasMaxHold ? "maximum hold time" : "not renewed");
                until(() -> !hasMaxHold || proxy.sent(Request.RELEASE, "ticket").contains(1L));
            }
        }
    }

    void aRepeatedCallContinuesAfterErrors() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            var renewal = new Call(Request.RENEW, "");
            var answers = new Semaphore(0);
            var inTimer = failingTwice();
            var inWorker = failingTwice();
            renewal.decode = body -> body;
            renewal.lease = () -> Clock.SECOND;
            renewal.repeat = (reply, sent) -> {
                inWorker.run();
                answers.release();
            };
            client.hub.run(() -> client.proxies.start(renewal, null, client.hub.closed).due = () -> {
                inTimer.run();
                return 0;
            });
            answers.acquire(2);
        }
    }
}
