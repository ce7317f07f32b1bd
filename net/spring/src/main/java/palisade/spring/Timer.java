package palisade.spring;

import java.time.Duration;
import java.util.Comparator;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/**
 * Runs delayed work in one platform thread, which ends when it is idle. No method waits. The JDK's scheduler shares a
 * lock with its callers, so a virtual thread could stall it as {@link Mutex} describes.
 */
final class Timer {
    private static final Log LOG = LogFactory.getLog(Timer.class);
    private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(1);

    private final String name;
    private final long origin = System.nanoTime();
    private final AtomicLong numbers = new AtomicLong();
    private final ConcurrentSkipListMap<Task, Runnable> tasks = new ConcurrentSkipListMap<>(
            Comparator.<Task>comparingLong(task -> task.due).thenComparingLong(task -> task.number));
    private final AtomicReference<Thread> thread = new AtomicReference<>();
    private volatile boolean isStopped;

    final class Task {
        private final long number = numbers.incrementAndGet();
        private final long due;

        private Task(Duration delay) {
            due = System.nanoTime() - origin + Math.min(TimeUnit.NANOSECONDS.convert(delay), Long.MAX_VALUE / 2);
        }

        Duration remaining() {
            return Duration.ofNanos(Math.max(due - (System.nanoTime() - origin), 0));
        }

        void cancel() {
            if (tasks.remove(this) != null) {
                wakeIfFirst(this);
            }
        }
    }

    Timer(String name) {
        this.name = name;
    }

    Task after(Duration delay, Runnable work) {
        var task = new Task(delay);
        if (!isStopped) {
            tasks.put(task, work);
            startIfNeeded();
            wakeIfFirst(task);
        }
        return task;
    }

    /** Interrupts the running work, and runs no further work. */
    void stop() {
        isStopped = true;
        var running = thread.get();
        if (running != null) {
            running.interrupt();
        }
    }

    boolean isStopped() {
        return isStopped;
    }

    private void wakeIfFirst(Task task) {
        if (tasks.lowerKey(task) == null) {
            LockSupport.unpark(thread.get());
        }
    }

    private void startIfNeeded() {
        if (thread.get() != null || isStopped || tasks.isEmpty()) {
            return;
        }
        var created = Threads.daemon(name, this::run);
        try {
            if (thread.compareAndSet(null, created)) {
                created.start();
            }
        } catch (OutOfMemoryError e) {
            // The process has too many threads. The next task tries again.
            thread.set(null);
            throw e;
        }
    }

    private void run() {
        try {
            while (!isStopped && step()) {
                // A remaining interrupt would end every pause immediately.
                Thread.interrupted();
            }
        } catch (RuntimeException e) {
            LOG.warn("a background task failed", e);
        } finally {
            thread.set(null);
            startIfNeeded();
        }
    }

    /** Runs or awaits the first task. Returns false if the timer is idle. */
    private boolean step() {
        var first = tasks.firstEntry();
        long pause = first == null ? IDLE_NANOS : first.getKey().remaining().toNanos();
        if (pause > 0) {
            LockSupport.parkNanos(this, pause);
        } else if (tasks.remove(first.getKey()) != null) {
            first.getValue().run();
        }
        return first != null || !tasks.isEmpty();
    }
}
