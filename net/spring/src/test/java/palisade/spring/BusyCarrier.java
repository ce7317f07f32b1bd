package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import palisade.TestCluster;

/** A program for a JVM with one carrier. It hangs if platform threads depend on a virtual thread that only waits. */
final class BusyCarrier {
    private static volatile boolean isDone;

    private BusyCarrier() { }

    private static Thread waiting(Thread thread) {
        while (thread.getState() == Thread.State.RUNNABLE) {
            Thread.yield();
        }
        return thread;
    }

    private static void occupyCarrier() {
        var isBusy = new CompletableFuture<Void>();
        Thread.startVirtualThread(() -> {
            isBusy.complete(null);
            while (!isDone) {
                Thread.onSpinWait();
            }
        });
        isBusy.join();
    }

    private static Runnable cycle(PalisadeLock lock) {
        return () -> {
            lock.lock();
            lock.unlock();
        };
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var registry = new PalisadeLockRegistry(TestCluster.attach(arguments[0]).client(), arguments[1]);
        var shared = registry.obtain("shared");
        shared.lock();
        var nextForKey = waiting(Thread.startVirtualThread(cycle(shared)));
        var platform = new Thread(cycle(registry.obtain("platform")));
        var nextForTable = registry.table.mutex.get(() -> {
            var queued = waiting(Thread.startVirtualThread(cycle(registry.obtain("virtual"))));
            occupyCarrier();
            platform.start();
            waiting(platform);
            return queued;
        });
        platform.join();

        shared.unlock();
        assertTrue(shared.tryLock(1, TimeUnit.HOURS));
        shared.unlock();
        assertTrue(shared.tryLock(Duration.ZERO, Duration.ofMillis(1)));
        var afterExpiry = new Thread(cycle(shared));
        afterExpiry.start();
        afterExpiry.join();

        isDone = true;
        for (var thread : List.of(nextForKey, nextForTable)) {
            thread.join();
        }
    }
}
