package palisade;

import java.util.Deque;
import java.util.LinkedList;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * The threads of one client. The JDK's pools would wake a worker while the caller holds the {@link Mutex}. The worker
 * then often takes the caller's CPU, and all other threads queue for the mutex.
 */
final class Threads {
    /** A callback of the application or a DNS lookup can block for any length of time. */
    private static final long JOIN_TIME = Clock.SECOND;
    private static final long IDLE_TIME = Clock.MINUTE;

    private final Set<Thread> running = ConcurrentHashMap.newKeySet();
    /** The longest idle first. Unlike an ArrayDeque, the list stays intact if the heap is full. */
    private final Deque<Worker> idle = new LinkedList<>();
    private final Mutex mutex;
    private volatile boolean isStopped;

    private final class Worker implements Runnable {
        private volatile Runnable work;
        private Mutex.Sleeper sleeper;

        Worker(Runnable first) {
            work = first;
        }

        @Override
        public void run() {
            do {
                work.run();
                work = null;
            } while (awaitWork());
        }

        /** Returns false if the thread should end. */
        private boolean awaitWork() {
            synchronized (Threads.this) {
                sleeper = mutex.new Sleeper();
                idle.add(this);
            }
            long end = System.nanoTime() + IDLE_TIME;
            for (long left = IDLE_TIME;; left = end - System.nanoTime()) {
                Thread.interrupted(); // A listener's interrupt would close the connection of the next work.
                if (work != null) {
                    return true;
                } else if (isStopped || left <= 0) {
                    synchronized (Threads.this) {
                        idle.remove(this);
                        return work != null;
                    }
                }
                LockSupport.parkNanos(this, left);
            }
        }
    }

    Threads(Mutex mutex) {
        this.mutex = mutex;
    }

    /** Creates a thread that {@link #join} waits for. */
    Thread create(String name, Runnable work) {
        var thread = Hub.daemon(name, () -> {
            try {
                work.run();
            } finally {
                if (!isStopped) {
                    running.remove(Thread.currentThread());
                }
            }
        });
        running.add(thread);
        return thread;
    }

    /** Runs the work in an idle or a new thread. Returns false, and runs nothing, after {@link #stop}. */
    synchronized boolean spawn(Runnable work) {
        if (isStopped) {
            return false;
        }
        var worker = idle.pollLast();
        if (worker == null) {
            create("worker", new Worker(work)).start();
        } else {
            worker.work = work;
            worker.sleeper.wakeFirst();
        }
        return true;
    }

    synchronized void stop() {
        isStopped = true;
        while (!idle.isEmpty()) {
            idle.remove().sleeper.wakeFirst();
        }
    }

    /** Waits until stopped threads have ended, because a servlet container reports remaining threads as leaks. */
    void join() {
        long end = Clock.now() + JOIN_TIME;
        Hub.uninterruptibly(() -> {
            for (var thread : running) {
                if (isStopped && thread != Thread.currentThread()) {
                    TimeUnit.NANOSECONDS.timedJoin(thread, end - Clock.now());
                }
            }
            return null;
        });
    }
}
