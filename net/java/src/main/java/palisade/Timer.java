package palisade;

import java.util.TreeSet;
import java.util.concurrent.locks.LockSupport;

/**
 * Runs delayed tasks under the client's lock. Leases depend on the timer, so a task that throws is run again, and the
 * loop itself allocates nothing. The JDK's timers drop such a task, and lose their thread when the heap is full.
 */
final class Timer {
    private final Hub hub;
    private final Mutex mutex;
    private final long started = System.nanoTime();
    private final TreeSet<Task> tasks = new TreeSet<>();
    private long count;
    /** When the thread wakes without being unparked. */
    private long alarm;
    /** Null until the first task. */
    private Thread thread;
    private volatile boolean isStopped;
    /** A list of the tasks to run again at {@link #retryAt}. Only the timer's thread uses it. */
    private Task failed;
    private long retryAt = Clock.NEVER;

    final class Task implements Comparable<Task> {
        private final long number = count++;
        private final long due;
        private final Runnable work;
        private Task nextFailed;
        private boolean isReported;

        private Task(long due, Runnable work) {
            this.due = due;
            this.work = work;
        }

        /** Has no effect once the task is due and the timer has taken it. */
        void cancel() {
            mutex.lock();
            try {
                tasks.remove(this);
            } finally {
                mutex.unlock();
            }
        }

        @Override
        public int compareTo(Task other) {
            return due != other.due ? Long.compare(due, other.due) : Long.compare(number, other.number);
        }
    }

    Timer(Hub hub, Mutex mutex) {
        this.hub = hub;
        this.mutex = mutex;
    }

    private long now() {
        return System.nanoTime() - started;
    }

    Task after(long nanos, Runnable work) {
        var task = new Task(now() + Math.max(nanos, 0), work);
        if (isStopped) {
            return task;
        } else if (thread == null) {
            var created = hub.threads.create("timer", this::loop);
            created.start();
            thread = created;
        }
        tasks.add(task);
        if (task.due < alarm) {
            LockSupport.unpark(thread);
        }
        return task;
    }

    void stop() {
        isStopped = true;
        tasks.clear();
        LockSupport.unpark(thread);
    }

    private void loop() {
        while (!isStopped) {
            try {
                LockSupport.parkNanos(this, runDue());
                Thread.interrupted();
            } catch (Throwable e) {
                continue; // Only closing the client ends the timer.
            }
        }
    }

    /** Runs the next task that is due, or the failed tasks, and returns how long the thread can then sleep. */
    private long runDue() {
        mutex.lock();
        try {
            alarm = 0;
            for (var task = takeDue(); task != null;) {
                var next = task.nextFailed;
                run(task);
                task = next;
            }
            alarm = tasks.isEmpty() ? retryAt : Math.min(retryAt, tasks.first().due);
            return isStopped ? 0 : alarm - now();
        } finally {
            mutex.unlock();
        }
    }

    /** Returns a list of tasks that are due, or null. */
    private Task takeDue() {
        long now = now();
        var first = tasks.isEmpty() ? null : tasks.first();
        if (now >= retryAt) {
            var again = failed;
            failed = null;
            retryAt = Clock.NEVER;
            return again;
        } else if (first != null && first.due <= now) {
            tasks.remove(first);
            return first;
        }
        return null;
    }

    private void run(Task task) {
        try {
            task.work.run();
        } catch (Throwable e) {
            task.nextFailed = failed;
            failed = task;
            retryAt = Math.min(retryAt, now() + Clock.GLANCE);
            report(task, e);
        }
    }

    private void report(Task task, Throwable failure) {
        try {
            if (!task.isReported) {
                hub.log(System.Logger.Level.ERROR, "a background task failed, retrying: " + failure);
                task.isReported = true;
            }
        } catch (Throwable e) {
            return; // Logging needs memory too.
        }
    }
}
