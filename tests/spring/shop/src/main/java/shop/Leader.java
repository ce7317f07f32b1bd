package shop;

import org.springframework.integration.leader.AbstractCandidate;
import org.springframework.integration.leader.Context;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Works from its election until its revocation, and checks the leadership before each step. */
@Component
class Leader extends AbstractCandidate {
    private final Journal journal;
    private volatile Context term;

    Leader(Journal journal) {
        super(null, "leader");
        this.journal = journal;
    }

    boolean isElected() {
        return term != null;
    }

    @Override
    public void onGranted(Context context) {
        journal.record("begin", "leader");
        term = context;
    }

    @Override
    public void onRevoked(Context context) {
        term = null;
        try {
            // Stopping takes time, in which no successor should start.
            Thread.sleep(300);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        journal.record("end", "leader");
    }

    @Scheduled(fixedDelay = 100)
    void step() {
        var context = term;
        // Read before the check, so that a pause after the check does not look like a wrong answer.
        long now = System.currentTimeMillis();
        if (context != null && context.isLeader()) {
            journal.record("step", "leader", now);
        }
    }
}
