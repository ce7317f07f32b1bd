package palisade;

import java.net.URI;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;

/**
 * The definition of a job that succeeds once for each slot across all hosts. A slot is one occurrence of the job, such
 * as one day. Run the job with {@link Client#once}.
 *
 * <p>A job is immutable. Each method returns a modified copy.
 */
public final class Job {
    private static final int KEY_BYTES_MAX = 512;

    private final String key;
    /** A slot, or a schedule if there is a zone. */
    private final String when;
    private final String zone;
    private final int tries;
    private final Duration retryAfter;
    private final Duration timeout;
    /** Null for no limit. */
    private final Duration maxHold;
    private final FenceAt fenceAt;

    /**
     * The occurrence of the job that a call is for.
     *
     * @param zone if set: the zone that has named the slot, which the claim sends with the schedule
     * @param next when the next slot is due
     * @param notice if set: a warning from the proxy
     */
    private record Slot(String name, String zone, long next, String notice) { }

    private Job(String key, String when, String zone, int tries, Duration retryAfter, Duration timeout,
            Duration maxHold, FenceAt fenceAt) {
        this.key = Objects.requireNonNull(key);
        this.when = Objects.requireNonNull(when);
        this.zone = zone;
        this.tries = tries;
        this.retryAfter = Clock.notNegative(retryAfter, "the retry delay");
        this.timeout = Clock.notNegative(timeout, "the timeout");
        this.maxHold = MaxHold.checked(maxHold);
        this.fenceAt = fenceAt;
    }

    /**
     * Defines a job with a calendar slot or a named slot.
     *
     * @param key the name of the job
     * @param slot {@code day}, {@code hour} or {@code week} in the JVM's time zone, or a name. A slot with a fixed name
     *     runs only once, so the cluster rejects names that look like mistakes, such as {@code daily}
     */
    public static Job of(String key, String slot) {
        return new Job(key, slot, null, 2, Duration.ZERO, Duration.ofHours(1), null, FenceAt.NOWHERE);
    }

    /**
     * Defines a job with a cron schedule. The slot is the latest scheduled time that has passed when
     * {@link Client#once} is called, allowing up to five minutes for a clock that is early.
     *
     * @param key the name of the job
     * @param schedule a cron expression, such as {@code 0 4 * * *}
     * @param zone the time zone of the schedule, such as Europe/Berlin
     */
    public static Job scheduled(String key, String schedule, ZoneId zone) {
        return new Job(key, schedule, zone.getId().equals("Z") ? "UTC" : zone.getId(), 2, Duration.ZERO,
                Duration.ofHours(1), null, FenceAt.NOWHERE);
    }

    /**
     * Returns a copy that allows this many attempts for each slot, counted across all hosts. The default is 2.
     *
     * @throws IllegalArgumentException unless the number is between 1 and 65,535
     */
    public Job tries(int most) {
        if (most < 1 || most > 65_535) {
            throw new IllegalArgumentException("tries must be between 1 and 65535, not " + most);
        }
        return new Job(key, when, zone, most, retryAfter, timeout, maxHold, fenceAt);
    }

    /** Returns a copy with a minimum delay between the end of one attempt and the next attempt. The default is zero. */
    public Job retryAfter(Duration pause) {
        return new Job(key, when, zone, tries, pause, timeout, maxHold, fenceAt);
    }

    /**
     * Returns a copy that waits at most this long while the job is running elsewhere or the cluster is
     * unavailable. The default is one hour. With a schedule, the wait for the cluster also ends when the next slot is
     * due. With zero, the call does not join the queue, and an outage ends the call after about 10 s.
     */
    public Job timeout(Duration longest) {
        return new Job(key, when, zone, tries, retryAfter, longest, maxHold, fenceAt);
    }

    /**
     * Returns a copy with a maximum hold time. This long after its start, a run is lost and released, which uses an
     * attempt. Your work sees the loss through {@link Run#check} or {@link Run#onLost}. Such a run is never recorded as
     * a success.
     */
    public Job maxHold(Duration longest) {
        return new Job(key, when, zone, tries, retryAfter, timeout, Objects.requireNonNull(longest), fenceAt);
    }

    /**
     * Returns a copy that takes over at these resources before the work starts, in addition to the resources of earlier
     * calls. A failed takeover does not use an attempt.
     */
    public Job fenceAt(FenceAt resources) {
        return new Job(key, when, zone, tries, retryAfter, timeout, maxHold, fenceAt.and(resources));
    }

    /** Returns a copy that takes over at a database. See {@link FenceAt#of(DataSource)}. */
    public Job fenceAt(DataSource database) {
        return fenceAt(FenceAt.of(database));
    }

    /** Returns a copy that takes over through a connection. See {@link FenceAt#of(java.sql.Connection)}. */
    public Job fenceAt(java.sql.Connection database) {
        return fenceAt(FenceAt.of(database));
    }

    /** Returns a copy that takes over at a gate. See {@link FenceAt#of(URI)}. */
    public Job fenceAt(URI gate) {
        return fenceAt(FenceAt.of(gate));
    }

    /** Returns a copy that takes over with your function. See {@link FenceAt#of(FenceAt.Takeover)}. */
    public Job fenceAt(FenceAt.Takeover takeover) {
        return fenceAt(FenceAt.of(takeover));
    }

    /** Returns a copy that takes over with your function, and waits for a future that the function returns. */
    public Job fenceAt(FenceAt.ReturningTakeover takeover) {
        return fenceAt(FenceAt.of(takeover));
    }

    /** Returns a run that has taken over, or null if the slot is done. */
    Run start(Client client) throws InterruptedException {
        client.proxies.isolation.check();
        var trace = Trace.ofJob(client, key);
        Run run;
        try {
            run = client.hub.call(() -> awaitRun(client, trace));
        } catch (Throwable failure) {
            trace.fail(failure);
            throw failure;
        }
        if (run == null) {
            trace.endWait(Trace.Outcome.DONE);
        } else {
            trace.grant(run.claim);
            try {
                fenceAt.takeOver(List.of(run));
            } catch (Throwable failure) {
                run.abandon(failure);
                throw failure;
            }
        }
        return run;
    }

    private Run awaitRun(Client client, Trace trace) throws InterruptedException {
        try {
            var run = claimRun(client, trace);
            if (run != null && client.hub.closing.isSet()) {
                run.abandon(Failure.CLOSED);
                throw Failure.CLOSED;
            }
            return run;
        } catch (Failure failure) {
            // A block that caught an earlier error could end half done, and would count as a success.
            if (failure == Failure.CLOSED) {
                client.proxies.limit().await(client.hub.stopping);
            }
            throw failure;
        }
    }

    private Run claimRun(Client client, Trace trace) throws InterruptedException {
        boolean waits = !timeout.isZero();
        // With a deadline, the call waits even for a cluster that has never answered. Its run would otherwise be lost.
        var untilClose = new Limit(client.proxies, client.hub.closing);
        var limit = waits ? untilClose.until(Math.min(Clock.after(timeout), Clock.NEVER - 1))
                : untilClose.patient(false);
        var outage = new OutageWatch(client.proxies, key, waits);
        var slot = zone == null ? new Slot(Slots.resolve(when, ZonedDateTime.now()), null, Clock.NEVER, null)
                : askForSlot(client, limit, outage);
        String members = Json.members("slot", slot.name)
                + (slot.zone == null ? "" : Json.members("schedule", when, "zone", slot.zone));
        // The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        for (long allowed = retryAfter.isZero() ? tries : 1;;) {
            String asked = members + Json.members("tries", allowed);
            var claim = outage.during(limit, slot.next, watched -> {
                var wish = new Wish(Request.ONCE, key, asked, waits, watched);
                wish.outage = outage;
                wish.trace = trace;
                return wish.obtain(client.sessions);
            });
            var answer = claim.answer;
            if (answer.state == ClaimAnswer.State.DONE) {
                return null;
            } else if (answer.state == ClaimAnswer.State.GRANTED) {
                claim.limitTo(maxHold);
                return new Run(client, claim, slot.name, tries > 1);
            }
            var rest = retryAfter.minusMillis(answer.agoMs);
            long next = rest.isNegative() || rest.isZero() ? 0 : Clock.after(rest);
            if (answer.tries >= tries || next > (waits ? limit.deadline() : 0)) {
                throw new GivenUpException("gave up on slot " + Failure.quoted(slot.name) + " of job "
                        + Failure.quoted(key) + " after attempt " + answer.tries
                        + "; hint: to run the slot again, allow more attempts or wait for the retry delay");
            }
            limit.awaitUntil(next);
            allowed = answer.tries + 1;
        }
    }

    private Slot askForSlot(Client client, Limit limit, OutageWatch outage) throws InterruptedException {
        long called = Clock.now();
        var call = new Call("/v1/jobs/slot",
                Json.members("schedule", when, "zone", zone, "time", System.currentTimeMillis() / 1000));
        call.job = jobHeader();
        call.isHasty = true;
        call.decode = body -> {
            long nextIn = body.get("next_in_ms").number(Long.MAX_VALUE);
            long next = nextIn < (Clock.NEVER - called) / Clock.MILLISECOND ? called + nextIn * Clock.MILLISECOND
                    : Clock.NEVER;
            return new Slot(body.get("slot").text(), body.get("zone").text(null), next, body.get("notice").text(null));
        };
        Slot slot = outage.during(limit.forResponse(), Clock.NEVER, watched -> {
            var lane = client.sessions.slotLaneOf(client.sessions.shardOf(key, watched));
            return client.proxies.ask(call, lane, client.hub.closed, watched).result();
        });
        if (Clock.hasReached(slot.next)) {
            throw new Failure(Failure.Kind.UNAVAILABLE, "slot " + Failure.quoted(slot.name) + " of job "
                    + Failure.quoted(key) + " was not run, because the cluster was unavailable until the next slot "
                    + "was due");
        } else if (slot.notice != null) {
            client.proxies.limit().await(client.hub.warnBeforeExit("job " + Failure.quoted(key) + ": " + slot.notice));
        }
        return slot;
    }

    /** The header value that has the proxy store the schedule. Null if no job can have such a key. */
    private String jobHeader() {
        var utf8 = StandardCharsets.UTF_8;
        boolean fits = !key.isEmpty() && key.getBytes(utf8).length <= KEY_BYTES_MAX && utf8.newEncoder().canEncode(key);
        return fits ? URLEncoder.encode(key, utf8).replace("+", "%20") : null;
    }
}
