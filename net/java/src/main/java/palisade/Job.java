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
     *     runs only once, so {@link Client#once} rejects names that look like mistakes, such as {@code daily}
     */
    public static Job of(String key, String slot) {
        return new Job(key, slot, null, 2, Duration.ZERO, Duration.ofHours(1), null, FenceAt.NOWHERE);
    }

    /**
     * Defines a job with a cron schedule. The slot is the scheduled time that is nearest to the time of the call to
     * {@link Client#once}.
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
     * Returns a copy that waits at most this long while the job is running elsewhere. The default is one hour. With
     * zero, the call does not join the queue.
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

    /** Returns a run that has taken over, or null if the slot is done. */
    Run start(Client client) throws InterruptedException {
        var run = client.hub.callTracked(() -> awaitRun(client));
        if (run != null) {
            try {
                fenceAt.takeOver(List.of(run));
            } catch (Throwable failure) {
                run.abandon(failure);
                throw failure;
            }
        }
        return run;
    }

    private Run awaitRun(Client client) throws InterruptedException {
        try {
            return claimRun(client);
        } catch (Failure failure) {
            // An earlier error would count against the running jobs, which would then be repeated.
            if (failure == Failure.CLOSED && !client.hub.jobs.isCallerInside()) {
                client.proxies.limit().await(client.hub.jobs.ended);
            }
            throw failure;
        }
    }

    private Run claimRun(Client client) throws InterruptedException {
        boolean waits = !timeout.isZero();
        // The wait is for the job. A cluster that has never answered is an error much sooner.
        var limit = client.proxies.claimLimit().patient(waits).until(waits ? Clock.after(timeout) : Clock.NEVER);
        String slot = zone == null ? Slots.resolve(when, ZonedDateTime.now()) : askForSlot(client, limit);
        // The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        for (long allowed = retryAfter.isZero() ? tries : 1;;) {
            var claim = new Wish(Request.ONCE, key, Json.members("slot", slot, "tries", allowed), waits, limit)
                    .obtain(client.sessions);
            var answer = claim.answer;
            if (answer.state == ClaimAnswer.State.DONE) {
                return null;
            } else if (answer.state == ClaimAnswer.State.GRANTED) {
                claim.limitTo(maxHold);
                return new Run(client, claim, slot, tries > 1);
            }
            var rest = retryAfter.minusMillis(answer.agoMs);
            long next = rest.isNegative() || rest.isZero() ? 0 : Clock.after(rest);
            if (answer.tries >= tries || next > (waits ? limit.deadline() : 0)) {
                throw new GivenUpException("gave up on slot " + Failure.quoted(slot) + " of job " + Failure.quoted(key)
                        + " after attempt "
                    + answer.tries + "; hint: to run the slot again, allow more attempts or wait for the retry delay");
            }
            limit.awaitUntil(next);
            allowed = answer.tries + 1;
        }
    }

    private String askForSlot(Client client, Limit limit) throws InterruptedException {
        var call = new Call("/v1/jobs/slot",
                Json.members("schedule", when, "zone", zone, "time", System.currentTimeMillis() / 1000));
        call.job = jobHeader();
        call.isHasty = true;
        call.decode = body -> body.get("slot").text();
        return client.proxies.ask(call, client.sessions.slots, client.hub.closed, limit.forResponse()).result();
    }

    /** The header value that has the proxy store the schedule. Null if no job can have such a key. */
    private String jobHeader() {
        var utf8 = StandardCharsets.UTF_8;
        boolean fits = !key.isEmpty() && key.getBytes(utf8).length <= KEY_BYTES_MAX && utf8.newEncoder().canEncode(key);
        return fits ? URLEncoder.encode(key, utf8).replace("+", "%20") : null;
    }
}
