package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

final class ThreadsTest extends NodeTest {
    @Test
    void aVirtualThreadThatWaitsWithoutACarrierStallsNoPlatformThread() throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        var command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-Djdk.virtualThreadScheduler.parallelism=1",
                "-cp", System.getProperty("java.class.path"), BusyCarrier.class.getName(), cluster.url(), prefix);
        command.environment().keySet().removeIf(name -> name.startsWith("PALISADE_"));
        var program = command.redirectErrorStream(true).start();
        closing(program::destroyForcibly);
        var output = program.inputReader().lines().toList();
        assertEquals(0, program.waitFor(), String.join("\n", output));
    }

    /** No test can make a virtual thread lose its carrier at each of these. */
    @Test
    void theAdapterUsesNothingThatQueuesPlatformThreadsBehindVirtualThreads() throws Exception {
        var queuing = Pattern.compile("synchronized|Reentrant|Semaphore|ConcurrentHashMap|BlockingQueue|PoolExecutor");
        try (var files = Files.list(Path.of("src/main/java/palisade/spring"))) {
            for (var file : files.filter(path -> !path.endsWith("Mutex.java")).toList()) {
                assertFalse(queuing.matcher(Files.readString(file)).find(), file.toString());
            }
        }
    }

    @Test
    void threadsGetAKeyInTheOrderOfTheirArrivalUnlessTheyGiveUp() throws Exception {
        var lock = new LocalLock();
        assertTrue(lock.tryAcquire(0));
        var served = new LinkedBlockingQueue<Thread>();
        var waiters = new ArrayList<Thread>();
        while (waiters.size() < 5) {
            var waiter = Threads.daemon("test", new FutureTask<>(
                    () -> lock.tryAcquire(Long.MAX_VALUE) && served.add(Thread.currentThread())));
            waiters.add(waiter);
            waiter.start();
            until(() -> waiter.getState() == Thread.State.TIMED_WAITING);
            assertFalse(lock.tryAcquire(1));
        }
        for (var leaving : List.of(waiters.remove(2), waiters.remove(0))) {
            leaving.interrupt();
            leaving.join();
        }
        for (var next : waiters) {
            lock.release();
            assertFalse(lock.tryAcquire(0));
            assertEquals(next, served.take());
        }
    }

    @Test
    void patientAndImpatientThreadsOfBothKindsExcludeEachOtherAndAllFinish() throws Exception {
        var lock = new LocalLock();
        int[] count = {0};
        var workers = IntStream.range(0, 8).mapToObj(number -> new FutureTask<>(() -> {
            for (int round = 0; round < 100; round++) {
                assertTrue(lock.tryAcquire(round % 3 * 10_000) || lock.tryAcquire(Long.MAX_VALUE));
                int before = count[0];
                Thread.yield();
                count[0] = before + 1;
                lock.release();
            }
            return null;
        })).toList();
        workers.subList(0, 4).forEach(worker -> Threads.daemon("test", worker).start());
        workers.subList(4, 8).forEach(Thread::startVirtualThread);
        for (var worker : workers) {
            worker.get();
        }
        assertEquals(800, count[0]);
    }

    @Test
    void aTimerLogsAFailureAndContinuesAndKeepsNoIdleThread() throws Exception {
        var timer = new Timer("test");
        for (int round = 1; round <= 2; round++) {
            var distant = timer.after(HOUR, () -> { });
            var ran = new CompletableFuture<Thread>();
            timer.after(Duration.ZERO, () -> {
                throw new IllegalStateException("of the test");
            });
            timer.after(Duration.ZERO, () -> ran.complete(Thread.currentThread()));
            var thread = ran.get();
            assertEquals(round, warningsWith("a background task failed"));
            distant.cancel();
            thread.join();
        }
    }
}
