package palisade;

import java.util.HashSet;
import java.util.Set;
import java.util.function.Predicate;

/**
 * The jobs whose work is running. Any call that begins during a job may be that job's, in whichever thread. If closing
 * makes such a call fail, the job may be half done even if its work returns.
 */
final class Jobs {
    /** Set when the client is closing and the last job has ended, or has had its time. It ends all waits for locks. */
    final Signal ended = new Signal();

    private final Set<Run> running = new HashSet<>();
    private volatile long started;

    /** Returns the number of the run. */
    long add(Run run) {
        running.add(run);
        return ++started;
    }

    void remove(Run run) {
        running.remove(run);
    }

    /** The number of the latest run. It needs no lock. */
    long latest() {
        return started;
    }

    boolean isAnyRunning() {
        return !running.isEmpty();
    }

    boolean isCallerInside() {
        return running.stream().anyMatch(run -> run.level.block.thread == Thread.currentThread());
    }

    void cutShort(Predicate<Run> isAffected) {
        running.stream().filter(isAffected).forEach(run -> run.isCutShort = true);
    }

    /** Runs a call of the application that closing can end while jobs are running. */
    <T> T track(Hub.Blocking<T> call) throws InterruptedException {
        long before = started;
        try {
            T result = call.get();
            if (result instanceof Hold hold) {
                hold.jobsBefore = before;
            }
            return result;
        } catch (Failure failure) {
            if (failure == Failure.CLOSED) {
                cutShort(run -> run.number <= before);
            }
            throw failure;
        }
    }
}
