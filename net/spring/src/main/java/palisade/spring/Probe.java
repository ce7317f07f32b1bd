package palisade.spring;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import palisade.Client;
import palisade.RefusedException;
import palisade.UnavailableException;

/** Finds out whether the cluster responds, for callers that cannot wait until the client gives up. */
final class Probe {
    private static final Duration BRIEF = Duration.ofSeconds(1);
    private static final Duration HEALTH_TIME = Duration.ofSeconds(3);
    /** An older failure says nothing about the cluster's present state. */
    private static final Duration MEMORY = Duration.ofMinutes(1);

    private final Client client;
    /** When a call last found the cluster unavailable. Null if the cluster has responded since. */
    private volatile Long failedAt;
    private final Mutex mutex = new Mutex();
    private FutureTask<Void> read;
    private long readBegan;

    Probe(Client client) {
        this.client = client;
    }

    void recordFailure(Throwable failure) {
        if (failure instanceof UnavailableException) {
            failedAt = System.nanoTime();
        }
    }

    /** Throws if an outage that an earlier call has met continues. That first call has had time for a failover. */
    void failInKnownOutage(String key) throws InterruptedException {
        Long failed = failedAt;
        if (failed != null && System.nanoTime() - failed < MEMORY.toNanos()
                && failure(key, BRIEF) instanceof UnavailableException outage) {
            throw outage;
        }
    }

    /** Returns why the application cannot use the cluster. The application may lack the permission for this key. */
    Optional<Throwable> problem(String key) {
        try {
            return Optional.ofNullable(failure(key, HEALTH_TIME))
                    .filter(why -> !(why instanceof RefusedException refusal && refusal.code().equals("not_allowed")));
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return Optional.of(e);
        }
    }

    /** Returns null if a read succeeds in time. */
    private Throwable failure(String key, Duration limit) throws InterruptedException {
        try {
            recentRead(key).get(limit.toNanos(), TimeUnit.NANOSECONDS);
            return null;
        } catch (ExecutionException e) {
            return e.getCause();
        } catch (TimeoutException e) {
            return new UnavailableException("the cluster has not responded within " + limit.toSeconds() + " s");
        }
    }

    /** A read outlives its callers, so that the client gets to try all addresses. */
    private Future<Void> recentRead(String key) {
        return mutex.get(() -> {
            if (read == null || read.isDone() || System.nanoTime() - readBegan >= BRIEF.toNanos()) {
                readBegan = System.nanoTime();
                read = new FutureTask<>(() -> {
                    client.get(key);
                    failedAt = null;
                    return null;
                });
                Threads.daemon("probe", read).start();
            }
            return read;
        });
    }
}
