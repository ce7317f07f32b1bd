package palisade;

import java.util.Deque;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.ConcurrentLinkedQueue;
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

    private final Queue<Thread> running = new ConcurrentLinkedQueue<>();
    /** The longest idle first. Whoever takes another thread's worker from here must give it work. */
    private final Deque<Worker> idle = new ConcurrentLinkedDeque<>();
    private final Mutex mutex;
    private volatile boolean isStopped;

    private final class Worker implements Runnable {
        private volatile Runnable work;
        private Thread thread;
        private Mutex.Sleeper sleeper;

        Worker(Runnable first) {
            work = first;
        }

        @Override
        public void run() {
            thread = Thread.currentThread();
            do {
                work.run();
                work = null;
            } while (awaitWork());
        }

        void give(Runnable next) {
            var sleeping = sleeper; // The worker may finish the work, and sleep again, before it is woken.
            work = next;
            sleeping.wakeFirst();
        }

        /** Returns false if the thread should end. */
        private boolean awaitWork() {
            sleeper = mutex.new Sleeper();
            idle.add(this);
            long end = System.nanoTime() + IDLE_TIME;
            for (long left = IDLE_TIME;; left = end - System.nanoTime()) {
                Thread.interrupted(); // A listener's interrupt would close the connection of the next work.
                if (work != null) {
                    return true;
                } else if ((isStopped || left <= 0) && idle.remove(this)) {
                    return false;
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
    boolean spawn(Runnable work) {
        if (isStopped) {
            return false;
        }
        var worker = idle.pollLast();
        if (worker == null) {
            create("worker", new Worker(work)).start();
        } else {
            worker.give(work);
        }
        return true;
    }

    void stop() {
        isStopped = true;
        idle.forEach(worker -> LockSupport.unpark(worker.thread));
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
