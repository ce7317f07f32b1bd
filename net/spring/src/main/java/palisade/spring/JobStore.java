package palisade.spring;

import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.time.format.DateTimeParseException;
import java.util.Comparator;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.support.LockException;
import palisade.Client;
import palisade.ConflictException;
import palisade.Item;
import palisade.UnavailableException;
import palisade.Write;

/** Stores each ShedLock lock as a lasting key, whose value is the lock's deadline and its holder's unique token. */
final class JobStore {
    /**
     * How many free jobs keep their keys, and can therefore run when the cluster has no capacity for new keys. Without
     * a limit, an application that uses a name for each order would fill the cluster.
     */
    static final int KEPT_MAX = 1000;
    /** How long an expired key stays, so that a caller whose request was delayed still sees that the job has run. */
    static final Duration RETENTION = Duration.ofMinutes(1);
    /** How long a kept key stays, which is enough for a monthly job. */
    private static final Duration KEPT_TIME = Duration.ofDays(40);
    private static final Duration WRITE_TIME = Duration.ofSeconds(10);
    /** Has a fixed width, because a full cluster also rejects a longer value. */
    private static final DateTimeFormatter DEADLINE = new DateTimeFormatterBuilder().appendInstant(9).toFormatter();
    /** Many threads can create keys, so one deletion at a time would fall behind until the cluster is full. */
    private static final int SWEEPERS = 32;

    private final Client client;

    record Row(String key, Instant until, String token, long revision) {
        static Optional<Row> parse(Item item) {
            String[] words = item.value().split(" ");
            try {
                return words.length < 2 ? Optional.empty()
                        : Optional.of(new Row(item.key(), Instant.parse(words[0]), words[1], item.modified()));
            } catch (DateTimeParseException e) {
                return Optional.empty();
            }
        }
    }

    JobStore(Client client) {
        this.client = client;
    }

    /** A missing key reads as a lock that expired long ago. */
    Row read(String key) throws InterruptedException {
        return client.get(key).map(item -> Row.parse(item).orElseThrow(() -> new LockException(
                "the value of `" + key + "` is not a ShedLock lock; hint: delete the key, or change palisade.prefix")))
                .orElseGet(() -> new Row(key, Instant.MIN, "", 0));
    }

    /** Returns false if another writer has changed the row. */
    boolean replace(Row row, Instant until, String token) throws InterruptedException {
        try {
            return write(row, new Write().set(row.key, DEADLINE.format(until) + " " + token));
        } catch (UnavailableException e) {
            if (Write.mayHaveBeenApplied(e)) {
                var stored = read(row.key);
                if (stored.revision != row.revision) {
                    return stored.token.equals(token) && stored.until.equals(until);
                }
            }
            throw e;
        }
    }

    /** Returns false if another writer has changed the row. */
    boolean delete(Row row) throws InterruptedException {
        return write(row, new Write().delete(row.key));
    }

    private boolean write(Row row, Write change) throws InterruptedException {
        try {
            client.write(change.ifRevision(row.key, row.revision).timeout(WRITE_TIME));
            return true;
        } catch (ConflictException e) {
            return false;
        }
    }

    /** Deletes the keys of free jobs, except for the jobs that ran most recently. */
    void sweep(String prefix) throws InterruptedException, ExecutionException {
        var now = ClockProvider.now();
        var free = client.list(prefix).stream().flatMap(item -> Row.parse(item).stream())
                .filter(row -> row.until.isBefore(now.minus(RETENTION)))
                .sorted(Comparator.comparing(Row::until).reversed()).toList();
        long kept = free.stream().limit(KEPT_MAX).filter(row -> row.until.isAfter(now.minus(KEPT_TIME))).count();
        var expired = free.stream().skip(kept);
        var sweepers = Executors.newFixedThreadPool(SWEEPERS, work -> Threads.daemon("sweep", work));
        try {
            for (var deletion : expired.map(row -> sweepers.submit(() -> delete(row))).toList()) {
                deletion.get();
            }
        } finally {
            sweepers.shutdownNow();
        }
    }
}
