package palisade.spring;

import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.util.Comparator;
import java.util.Locale;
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

/**
 * Stores each ShedLock lock as a lasting key. The value has three words: the deadline by the writer's clock, the
 * holder's unique token, and the deadline by the cluster's clock. Version 0.1.5 reads and writes only the first two.
 */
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
    /** The latest deadline that has 13 digits. With a token of 22 characters, a value is as long as in 0.1.5. */
    private static final Instant LATEST = Instant.ofEpochMilli(9_999_999_999_999L);
    /** Many threads can create keys, so one deletion at a time would fall behind until the cluster is full. */
    private static final int SWEEPERS = 32;

    private final Client client;
    private final Clock clock;

    /** The cluster's clock. */
    interface Clock {
        Instant now() throws InterruptedException;
    }

    /** A reading of the cluster's clock, and what this host's clock showed when the reading arrived. */
    record Reading(Instant cluster, Instant host) {
        Duration hostAhead() {
            return Duration.between(cluster, host);
        }
    }

    /** The deadline is by the cluster's clock. */
    record Row(String key, Instant until, String token, long revision) {
        static Optional<Row> parse(Item item, Reading now) {
            String[] words = item.value().split(" ");
            if (words.length < 2) {
                return Optional.empty();
            }
            try {
                var byHost = Instant.parse(words[0]);
                var until = words.length > 2 ? Instant.ofEpochMilli(Long.parseLong(words[2]))
                        : byHost.minus(now.hostAhead());
                return Optional.of(new Row(item.key(), until, words[1], item.modified()));
            } catch (DateTimeException | NumberFormatException e) {
                return Optional.empty();
            }
        }
    }

    JobStore(Client client, Clock clock) {
        this.client = client;
        this.clock = clock;
    }

    Reading now() throws InterruptedException {
        return new Reading(clock.now(), ClockProvider.now());
    }

    /** A missing key reads as a lock that expired long ago. */
    Row read(String key, Reading now) throws InterruptedException {
        return client.get(key).map(item -> Row.parse(item, now).orElseThrow(() -> new LockException(
                "the value of `" + key + "` is not a ShedLock lock; hint: delete the key, or change palisade.prefix")))
                .orElseGet(() -> new Row(key, Instant.MIN, "", 0));
    }

    /** Returns false if another writer has changed the row. */
    boolean replace(Row row, Instant until, String token, Reading now) throws InterruptedException {
        String value = String.format(Locale.ROOT, "%s %s %013d", DEADLINE.format(until.plus(now.hostAhead())), token,
                (until.isAfter(LATEST) ? LATEST : until).toEpochMilli());
        try {
            return write(row, new Write().set(row.key, value));
        } catch (UnavailableException e) {
            if (Write.mayHaveBeenApplied(e)) {
                var stored = client.get(row.key);
                if (stored.map(Item::modified).orElse(0L) != row.revision) {
                    return stored.filter(item -> item.value().equals(value)).isPresent();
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
        var items = client.list(prefix);
        if (items.isEmpty()) {
            return;
        }
        var reading = now();
        var now = reading.cluster;
        var free = items.stream().flatMap(item -> Row.parse(item, reading).stream())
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
