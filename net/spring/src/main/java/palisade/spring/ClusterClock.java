package palisade.spring;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.support.LockException;
import palisade.Client;
import palisade.Job;
import palisade.RefusedException;

/**
 * The time that all instances agree on. The cluster reports the age of a job's run, and never drops a job's record. So
 * the first instance runs an empty job, whose slot names the time from which that age counts. If that instance's clock
 * is wrong, all readings are off by the same amount, which changes no duration.
 */
final class ClusterClock implements JobStore.Clock {
    private static final Duration START_TIME = Duration.ofSeconds(10);
    private static final String FROM = "from-";

    private final Client client;
    private final String key;
    private final FailureLog failures = new FailureLog(PalisadeLockProvider.class);

    ClusterClock(Client client, String key) {
        this.client = client;
        this.key = key;
    }

    @Override
    public Instant now() throws InterruptedException {
        var now = read();
        if (now.isPresent()) {
            return now.get();
        }
        try {
            client.once(Job.of(key, FROM + ClockProvider.now().toEpochMilli()).timeout(START_TIME), run -> { });
        } catch (RefusedException e) {
            // Scheduled jobs must keep running in a cluster that is full.
            failures.warn(key, e, "deadlines use this host's clock until the job `" + key + "` can be created: "
                    + e.getMessage());
            return ClockProvider.now();
        }
        return read().orElseThrow(() -> new LockException("the job `" + key + "` was deleted after it had run"));
    }

    /** Instances that start together each run a slot, and the oldest slot counts. */
    private Optional<Instant> read() throws InterruptedException {
        return client.runs(key).stream().filter(run -> run.state().equals("done"))
                .filter(run -> run.slot().matches(FROM + "\\d{1,13}")).reduce((newer, older) -> older)
                .map(run -> Instant.ofEpochMilli(Long.parseLong(run.slot().substring(FROM.length()))).plus(run.ago()));
    }
}
