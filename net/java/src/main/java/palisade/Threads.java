package palisade;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The threads of one client. */
final class Threads {
    /** A callback of the application or a DNS lookup can block for any length of time. */
    private static final long JOIN_TIME = Clock.SECOND;

    private final Set<Thread> running = ConcurrentHashMap.newKeySet();
    private final ThreadPoolExecutor workers = new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.MINUTES,
            new SynchronousQueue<>(), work -> create("worker", work), new ThreadPoolExecutor.DiscardPolicy());

    /** Creates a thread that {@link #join} waits for. */
    Thread create(String name, Runnable work) {
        var thread = Hub.daemon(name, () -> {
            try {
                work.run();
            } finally {
                if (!workers.isShutdown()) {
                    running.remove(Thread.currentThread());
                }
            }
        });
        running.add(thread);
        return thread;
    }

    /**
     * Returns false after {@link #stop}. The monitor keeps a virtual thread on its carrier inside the pool's own locks,
     * because the thread may hold the {@link Mutex}.
     */
    synchronized boolean spawn(Runnable work) {
        workers.execute(work);
        return !workers.isShutdown();
    }

    synchronized void stop() {
        workers.shutdown();
    }

    /** Waits until stopped threads have ended, because a servlet container reports remaining threads as leaks. */
    void join() {
        long end = Clock.now() + JOIN_TIME;
        Hub.uninterruptibly(() -> {
            for (var thread : running) {
                if (workers.isShutdown() && thread != Thread.currentThread()) {
                    TimeUnit.NANOSECONDS.timedJoin(thread, end - Clock.now());
                }
            }
            return null;
        });
    }
}
