package shop;

import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Triggers the job on every instance. */
@Component
class Schedule {
    private final Job job;
    private final Leader leader;

    Schedule(Job job, Leader leader) {
        this.job = job;
        this.leader = leader;
    }

    /**
     * Followers are late, as if their clocks were behind. Only the minimum hold then keeps them from repeating the job.
     * It also lets one fault hit the leader and the job together.
     */
    @Scheduled(cron = "*/${shop.period} * * * * *")
    void trigger() throws InterruptedException {
        if (!leader.isElected()) {
            Thread.sleep(400);
        }
        job.run(System.currentTimeMillis());
    }
}
