package palisade;

import java.io.IOException;
import java.net.URI;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import javax.sql.DataSource;

/**
 * The resources at which a new holder takes over, which shuts out all previous holders. The takeover runs in the
 * calling thread, after the grant and before your code gets the grant. If the takeover fails, the client releases the
 * key, and the call throws {@link TakeoverException}.
 *
 * <p>A takeover does not fence your writes. Each write must still pass the {@linkplain Grant#fence fence}.
 */
public final class FenceAt {
    static final FenceAt NOWHERE = new FenceAt(List.of());

    private final List<Target> targets;

    /** Your own takeover, for a resource that is neither a JDBC database nor a gate. */
    @FunctionalInterface
    public interface Takeover {
        /** Returns once the resource rejects all previous holders, and throws an exception otherwise. */
        void run(String fence, String cluster) throws Exception;
    }

    /** A takeover with a result, which is treated as that of {@link Work.Returning}. */
    @FunctionalInterface
    public interface ReturningTakeover extends Takeover {
        /** Runs or starts the takeover. */
        Object start(String fence, String cluster) throws Exception;

        @Override
        default void run(String fence, String cluster) throws Exception {
            Futures.await(Futures.restOf(start(fence, cluster)));
        }
    }

    /** One resource. Equal targets stand for the same resource. */
    interface Target {
        void takeOver(Grant grant) throws Exception;

        /** Whether a takeover that has failed in this way can succeed with a later grant. */
        boolean mayRecover(Exception error);
    }

    private record Custom(Takeover takeover) implements Target {
        @Override
        public void takeOver(Grant grant) throws Exception {
            if (!(takeover instanceof ReturningTakeover returning)) {
                takeover.run(grant.fence(), grant.cluster());
                return;
            }
            var rest = Futures.restOf(returning.start(grant.fence(), grant.cluster()));
            // The caller checks the grant next, and so reports a loss or a close that has ended this wait.
            var e = rest == null ? null : Futures.failureOf(rest, grant.hub, grant.claim.over, grant.signal).get();
            if (e != null) {
                throw e instanceof Exception exception ? exception : new CompletionException(e);
            }
        }

        @Override
        public boolean mayRecover(Exception error) {
            return Failure.chainOf(error).anyMatch(cause -> cause instanceof IOException
                    || cause instanceof TimeoutException
                    || String.valueOf(cause.getMessage()).contains("superseded")
                    || (isOfJdbc(cause.getClass()) && Database.isOutage(cause)));
        }

        /** Compares names, because the runtime may lack the module java.sql. */
        private static boolean isOfJdbc(Class<?> type) {
            return type != null && (type.getName().equals("java.sql.SQLException") || isOfJdbc(type.getSuperclass()));
        }
    }

    private FenceAt(List<Target> targets) {
        this.targets = targets;
    }

    /**
     * {@return a PostgreSQL, MySQL, MariaDB or SQLite database} Each takeover borrows a connection, and uses it in
     * autocommit mode. Pass the pool itself, and not a proxy that returns the connection of a running transaction.
     */
    public static FenceAt of(DataSource database) {
        return new FenceAt(List.of(new Database.Pooled(Objects.requireNonNull(database, "database"))));
    }

    /**
     * {@return the PostgreSQL, MySQL, MariaDB or SQLite database of a connection} The takeover fails unless the
     * connection is in autocommit mode at that time.
     */
    public static FenceAt of(java.sql.Connection database) {
        return new FenceAt(List.of(new Database.Connected(Objects.requireNonNull(database, "database"))));
    }

    /**
     * {@return the gate at this URL} The takeover uses the client's CA file or TLS context, but never its token.
     *
     * @throws IllegalArgumentException unless the URL is an HTTP or HTTPS URL without a user name
     */
    public static FenceAt of(URI gate) {
        return new FenceAt(List.of(Gate.at(gate)));
    }

    /** {@return the resource at which this function takes over} */
    public static FenceAt of(Takeover takeover) {
        return new FenceAt(List.of(new Custom(Objects.requireNonNull(takeover, "takeover"))));
    }

    /** {@return the resource at which this function takes over, perhaps in a future} */
    public static FenceAt of(ReturningTakeover takeover) {
        return of((Takeover) takeover);
    }

    /** {@return these resources, followed by further resources} */
    public FenceAt and(FenceAt further) {
        return new FenceAt(Stream.concat(targets.stream(), further.targets.stream()).toList());
    }

    /** Runs without the hub's lock, so that renewals continue. After a failure, the caller must release the grants. */
    void takeOver(List<? extends Grant> grants) throws InterruptedException {
        for (var target : targets) {
            for (var grant : grants) {
                var claim = grant.claim;
                claim.takenOver = claim.takenOver != null ? claim.takenOver : new HashSet<>();
                if (!claim.takenOver.contains(target)) {
                    takeOver(target, grant, grants);
                    claim.takenOver.add(target);
                }
            }
        }
    }

    private static void takeOver(Target target, Grant grant, List<? extends Grant> all) throws InterruptedException {
        Exception failure = null;
        try {
            target.takeOver(grant);
        } catch (InterruptedException e) {
            throw e;
        } catch (Exception e) {
            failure = e;
        }
        // A driver can ignore an interrupt, or report it as an error of its own. A loss can cause any error too.
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        all.forEach(Hold::check);
        if (failure != null) {
            throw new TakeoverException("cannot take over with the fence " + Failure.quoted(grant.fence()) + ": "
                    + Objects.requireNonNullElse(failure.getMessage(), failure), failure, target.mayRecover(failure));
        }
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof FenceAt fenceAt && targets.equals(fenceAt.targets);
    }

    @Override
    public int hashCode() {
        return targets.hashCode();
    }
}
