package palisade;

import java.util.TreeSet;

/**
 * Runs delayed tasks under the client's lock. Leases depend on the timer, so a task that throws is run again, and the
 * loop itself allocates nothing. The JDK's timers drop such a task, and lose their thread when the heap is full.
 */
final class Timer {
    private final Hub hub;
    private final long started = System.nanoTime();
    private final TreeSet<Task> tasks = new TreeSet<>();
    private long count;
    /** When the thread wakes without being notified. */
    private long alarm;
    private boolean isRunning;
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
            synchronized (Timer.this) {
                tasks.remove(this);
            }
        }

        @Override
        public int compareTo(Task other) {
            return due != other.due ? Long.compare(due, other.due) : Long.compare(number, other.number);
        }
    }

    Timer(Hub hub) {
        this.hub = hub;
    }

    private long now() {
        return System.nanoTime() - started;
    }

    synchronized Task after(long nanos, Runnable work) {
        var task = new Task(now() + Math.max(nanos, 0), work);
        if (isStopped) {
            return task;
        } else if (!isRunning) {
            hub.threads.create("timer", this::loop).start();
            isRunning = true;
        }
        tasks.add(task);
        if (task.due < alarm) {
            notifyAll();
        }
        return task;
    }

    synchronized void stop() {
        isStopped = true;
        tasks.clear();
        notifyAll();
    }

    private void loop() {
        while (!isStopped) {
            try {
                for (var task = awaitDue(); task != null;) {
                    var next = task.nextFailed;
                    run(task);
                    task = next;
                }
            } catch (Throwable e) {
                continue; // Only closing the client ends the timer.
            }
        }
    }

    /** Returns a list of tasks that are due, or waits and returns null. */
    private synchronized Task awaitDue() throws InterruptedException {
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
        } else if (!isStopped) {
            alarm = first == null ? retryAt : Math.min(retryAt, first.due);
            wait((alarm - now) / Clock.MILLISECOND + 1);
        }
        return null;
    }

    private void run(Task task) {
        try {
            hub.run(task.work);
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
