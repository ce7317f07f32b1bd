package palisade;

import java.time.Duration;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.Objects;

/** A piece of work that runs once, however many hosts ask. A job is immutable: each method returns a changed copy. */
public final class Job {
    private final String key;
    /** A slot, or a schedule if there is a zone. */
    private final String when;
    private final String zone;
    private final int tries;
    private final Duration retryAfter;
    private final Duration timeout;

    private Job(String key, String when, String zone, int tries, Duration retryAfter, Duration timeout) {
        this.key = Objects.requireNonNull(key);
        this.when = Objects.requireNonNull(when);
        this.zone = zone;
        this.tries = tries;
        this.retryAfter = Clock.notNegative(retryAfter, "the retry delay");
        this.timeout = Clock.notNegative(timeout, "the timeout");
    }

    /** Names a job by its slot: {@code day}, {@code hour} or {@code week} in the JVM's time zone, or any name. */
    public static Job of(String key, String slot) {
        return new Job(key, slot, null, 2, Duration.ZERO, Duration.ofHours(1));
    }

    /** Names a job by a line of cron, in a zone such as Europe/Berlin. The slot is its instant nearest to now. */
    public static Job scheduled(String key, String schedule, ZoneId zone) {
        return new Job(key, schedule, zone.getId().equals("Z") ? "UTC" : zone.getId(), 2, Duration.ZERO,
                Duration.ofHours(1));
    }

    /** Says how often all hosts together may begin the slot. The default is 2. */
    public Job tries(int most) {
        if (most < 1 || most > 65_535) {
            throw new IllegalArgumentException("tries must be between 1 and 65535, not " + most);
        }
        return new Job(key, when, zone, most, retryAfter, timeout);
    }

    /** Says how long after the end of a try the next may begin. The default is immediately. */
    public Job retryAfter(Duration pause) {
        return new Job(key, when, zone, tries, pause, timeout);
    }

    /** Says how long to wait while the job runs elsewhere. The default is an hour, and zero does not queue. */
    public Job timeout(Duration longest) {
        return new Job(key, when, zone, tries, retryAfter, longest);
    }

    /** Returns null if the slot is done. */
    Run awaitRun(Client client) throws InterruptedException {
        boolean waits = !timeout.isZero();
        // The wait is for the job. A cluster that has never answered is an error much sooner.
        var limit = client.proxies.limit().patient(waits).until(waits ? Clock.after(timeout) : Clock.NEVER);
        String slot = zone == null ? Slots.resolve(when, ZonedDateTime.now()) : askForSlot(client, limit);
        // The cluster knows no pauses. A caller that wants one asks for one try at a time, and is told when that fails.
        for (long allowed = retryAfter.isZero() ? tries : 1;;) {
            var claim = new Wish(Request.ONCE, key, Json.members("slot", slot, "tries", allowed), waits, limit)
                    .obtain(client.sessions);
            var answer = claim.answer;
            if (answer.state != ClaimAnswer.State.GIVEN_UP) {
                return claim.isGiven ? new Run(client, client.holdings.add(claim), slot, tries > 1) : null;
            }
            var rest = retryAfter.minusMillis(answer.agoMs);
            long next = rest.isNegative() || rest.isZero() ? 0 : Clock.after(rest);
            if (answer.tries >= tries || next > (waits ? limit.deadline() : 0)) {
                throw new GivenUpException("gave up on slot `" + slot + "` of job `" + key + "` after attempt "
                    + answer.tries + "; hint: to run the slot again, allow more attempts or wait for the retry delay");
            }
            limit.awaitUntil(next);
            allowed = answer.tries + 1;
        }
    }

    private String askForSlot(Client client, Limit limit) throws InterruptedException {
        var call = new Call("/v1/jobs/slot",
                Json.members("schedule", when, "zone", zone, "time", System.currentTimeMillis() / 1000));
        call.isHasty = true;
        call.decode = body -> body.get("slot").text();
        return client.proxies.ask(call, client.sessions.lookups, client.hub.closed, limit).result();
    }
}
