package shop;

import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.stereotype.Component;

/** Runs on one instance in each period. */
@Component
class Job {
    private final Journal journal;

    Job(Journal journal) {
        this.journal = journal;
    }

    @SchedulerLock(name = "job", lockAtLeastFor = "${shop.minimum-hold}")
    public void run(long triggeredAt) throws InterruptedException {
        LockAssert.assertLocked();
        journal.record("triggered", "job", triggeredAt);
        journal.work("job");
    }
}
