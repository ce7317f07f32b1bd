package palisade.spring;

import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;

/** Helpers for threads and interrupts. */
final class Threads {
    /** How long a shutdown waits for the application's work. The client has the same limit by default. */
    static final long SHUTDOWN_SECONDS = 10;

    private Threads() { }

    static Thread daemon(String name, Runnable work) {
        var thread = new Thread(null, work, "palisade-" + name, 0, false); // It keeps no request's thread locals.
        thread.setDaemon(true);
        return thread;
    }

    /** Hides an earlier interrupt from the work, because the client does not wait in an interrupted thread. */
    static <T> T despiteInterrupt(Supplier<T> work) {
        boolean wasInterrupted = Thread.interrupted();
        try {
            return work.get();
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Returns whether the work has ended within the limit of a shutdown. */
    static boolean awaitAtShutdown(Future<?> work) {
        try {
            work.get(SHUTDOWN_SECONDS, TimeUnit.SECONDS);
            return true;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return false;
        } catch (ExecutionException | TimeoutException e) {
            return work.isDone();
        }
    }
}
