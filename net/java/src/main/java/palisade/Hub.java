package palisade;

import java.lang.System.Logger;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * The lock and the threads of one client. The lock guards all of the client's state. A thread holds it except while it
 * waits for a {@link Signal}, does I/O or runs the application's code, so nothing can hold up a renewal.
 */
final class Hub {
    /** How many records may wait for the logger. */
    private static final int RECORDS_MAX = 64;

    /** Set when the application closes the client. No job starts afterward. */
    final Signal closing = new Signal();
    /** The signal of a close, which tells all work to stop. It ends waits and feeds, but blocks can still write. */
    final Signal stopping = new Signal();
    /** Set when the open blocks have ended too, or have had their time. It ends all calls and holds. */
    final Signal closed = new Signal();

    private final Mutex lock = new Mutex();
    final Threads threads = new Threads(lock);
    private final Timer timer = new Timer(this, lock);
    private final AtomicInteger records = new AtomicInteger();
    private final Logger logger;

    interface Blocking<T> {
        T get() throws InterruptedException;
    }

    interface Step {
        void run() throws InterruptedException;
    }

    /** Without a logger, the hub looks for one when it has something to log. */
    Hub(Logger logger) {
        this.logger = logger;
    }

    static Thread daemon(String name, Runnable work) {
        var thread = new Thread(null, work, "palisade-" + name, 0, false);
        thread.setDaemon(true);
        return thread;
    }

    <T> T get(Supplier<T> work) {
        lock.lock();
        try {
            return work.get();
        } finally {
            lock.unlock();
        }
    }

    void run(Runnable work) {
        lock.lock();
        try {
            work.run();
        } finally {
            lock.unlock();
        }
    }

    private static void checkInterrupt() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    <T> T within(Blocking<T> work) throws InterruptedException {
        checkInterrupt();
        lock.lock();
        try {
            return work.get();
        } finally {
            lock.unlock();
        }
    }

    /** Runs a call of the application, which gets a failure as a public exception with its own stack trace. */
    <T> T call(Blocking<T> work) throws InterruptedException {
        try {
            return within(work);
        } catch (Failure failure) {
            throw failure.toPublic();
        }
    }

    void perform(Step work) throws InterruptedException {
        call(() -> {
            work.run();
            return null;
        });
    }

    /** Starts the work again after each interrupt, and leaves the thread interrupted afterwards. */
    static <T> T uninterruptibly(Blocking<T> work) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return work.get();
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Runs a call of the application that no interrupt ends. */
    void insist(Step work) {
        uninterruptibly(() -> {
            perform(work);
            return null;
        });
    }

    /** Gives up the lock until a signal is set or the time has come. It may return earlier. */
    void park(long until, List<Signal> signals) throws InterruptedException {
        var wake = lock.new Sleeper();
        var listeners = new ArrayList<Signal.Listener>(signals.size());
        try {
            for (var signal : signals) {
                listeners.add(signal.listen(wake));
            }
            wake.sleep(until);
            checkInterrupt();
        } finally {
            for (var listener : listeners) {
                listener.cancel();
            }
        }
    }

    /** Runs work in this thread as soon as the thread has given up the lock. */
    void defer(Runnable work) {
        run(() -> lock.defer(work));
    }

    /** Runs work in this thread now, and gives up the lock meanwhile as a wait does. */
    void outside(Runnable work) {
        run(() -> {
            lock.defer(work);
            lock.new Sleeper().sleep(0);
        });
    }

    /** Runs work in another thread, without the lock. */
    void spawn(Runnable work) {
        threads.spawn(work);
    }

    /** Runs a listener of the application, also after the client was closed. */
    void tell(Runnable listener) {
        if (!threads.spawn(listener)) {
            daemon("worker", listener).start();
        }
    }

    /** Runs work under the lock in another thread, whether or not its caller still waits for it. */
    Signal task(Step work) {
        var done = new Signal();
        if (closed.isSet()) {
            done.set(Failure.CLOSED);
            return done;
        }
        spawn(() -> run(() -> {
            try {
                work.run();
                done.set();
            } catch (Failure failure) {
                done.set(failure);
            } catch (InterruptedException e) {
                done.set(Failure.CANCELLED);
            } finally {
                done.set(Failure.CRASHED);
            }
        }));
        return done;
    }

    /** Runs work under the lock after a delay, and again if it throws. Work with the same delay runs in order. */
    Timer.Task after(long nanos, Runnable work) {
        lock.lock();
        try {
            return timer.after(nanos, work);
        } finally {
            lock.unlock();
        }
    }

    Logger logger() {
        return logger != null ? logger : System.getLogger("palisade");
    }

    /** Logs in the background, because a logger may block. */
    void log(Logger.Level level, String message) {
        if (records.get() < RECORDS_MAX && threads.spawn(() -> report(level, message))) {
            records.incrementAndGet();
        }
    }

    /** Logs a warning after which the process may exit. The result is set when it is written, or after a second. */
    Signal warnBeforeExit(String message) {
        var written = new Signal();
        after(Clock.SECOND, written::set);
        tell(() -> {
            logger().log(Logger.Level.WARNING, message);
            run(written::set);
        });
        return written;
    }

    private void report(Logger.Level level, String message) {
        try {
            logger().log(level, message);
        } finally {
            records.decrementAndGet();
        }
    }

    void stop() {
        timer.stop();
        threads.stop();
    }
}
