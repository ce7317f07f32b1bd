package shop;

import java.time.Instant;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Updates orders, each under its own lock. All instances want the same orders. */
@Component
@SuppressWarnings("rawtypes") // LockRegistry is generic only since Spring Integration 7.
class Orders {
    private final LockRegistry locks;
    private final Journal journal;

    Orders(LockRegistry locks, Journal journal) {
        this.locks = locks;
        this.journal = journal;
    }

    @Scheduled(cron = "*/${shop.period} * * * * *")
    void updateNewOrder() throws InterruptedException {
        update("new-order/" + Instant.now().getEpochSecond());
    }

    @Scheduled(fixedDelay = 500)
    void updateBusyOrder() throws InterruptedException {
        update("busy-order");
    }

    private void update(String order) throws InterruptedException {
        Lock lock = locks.obtain(order);
        if (lock.tryLock(1, TimeUnit.SECONDS)) {
            try {
                journal.work(order);
            } finally {
                lock.unlock();
            }
        }
    }
}
