package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.locks.Lock;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

final class TransactionTest extends NodeTest {
    private static final String WARNING = "released before its transaction committed";

    private final TransactionTemplate transaction =
            new TransactionTemplate(new DataSourceTransactionManager(database()));
    private final Lock lock = registry().obtain("order");
    private final LockProvider provider = provider(client);

    /** Takes a lock of each kind, and returns their release. */
    private Runnable lockBoth() {
        lock.lock();
        var jobLock = provider.lock(job()).orElseThrow();
        return () -> {
            jobLock.unlock();
            lock.unlock();
        };
    }

    @Test
    void unlockingInsideATransactionWarnsOnceForEachKind() {
        for (int round = 0; round < 3; round++) {
            transaction.executeWithoutResult(status -> {
                lockBoth().run();
                lockBoth().run();
                assertEquals(2, TransactionSynchronizationManager.getSynchronizations().size());
            });
            assertEquals(2, warningsWith(WARNING));
        }
    }

    @Test
    void aLockThatCoversTheCommitCausesNoWarning() {
        var outer = lockBoth();
        transaction.executeWithoutResult(status -> {
            lock.lock();
            lock.unlock();
        });
        outer.run();
        transaction.executeWithoutResult(status -> {
            var release = lockBoth();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    release.run();
                }
            });
        });
        assertEquals(0, warningsWith(WARNING));
    }

    @EnableTransactionManagement
    @EnableSchedulerLock(defaultLockAtMostFor = "1h", order = 0)
    static class OrderedJob {
        @Transactional
        @SchedulerLock(name = "job")
        public void run() {
            LockAssert.assertLocked();
            assertTrue(TransactionSynchronizationManager.isActualTransactionActive());
        }
    }

    @Test
    void theHintsOrderPutsAJobsLockOutsideItsTransaction() {
        var application = application(properties(), OrderedJob.class);
        application.registerBean(DataSourceTransactionManager.class, database());
        application.refresh();
        application.getBean(OrderedJob.class).run();
        assertEquals(0, warningsWith(WARNING));
    }
}
