package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.List;
import java.util.concurrent.locks.Lock;
import java.util.function.Consumer;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

final class TransactionTest extends NodeTest {
    private final DataSourceTransactionManager manager = new DataSourceTransactionManager(database());
    private final PalisadeLockRegistry registry = registry();
    private final PalisadeLock lock = registry.obtain("order");
    private final LockProvider provider = provider(client);
    private final Lock rival = registry().obtain("order");

    private TransactionStatus begin(int propagation) {
        return manager.getTransaction(new DefaultTransactionDefinition(propagation));
    }

    private TransactionStatus begin() {
        return begin(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
    }

    private void useLock() {
        assertTrue(lock.tryLock());
        lock.unlock();
    }

    private void useBoth() {
        useLock();
        provider.lock(job()).orElseThrow().unlock();
    }

    private boolean isJobFree() throws Exception {
        return aside(() -> {
            var held = provider.lock(job());
            held.ifPresent(SimpleLock::unlock);
            return held.isPresent();
        }).get();
    }

    private void assertBothFree(boolean expected) throws Exception {
        assertEquals(List.of(expected, expected, expected), List.of(isFree(lock), isFree(rival), isJobFree()));
    }

    @Test
    void locksStayHeldUntilTheCommitOrRollbackAndCanBeTakenAgainMeanwhile() throws Exception {
        for (var end : List.<Consumer<TransactionStatus>>of(manager::commit, manager::rollback)) {
            var transaction = begin();
            for (int round = 0; round < 3; round++) {
                useBoth();
                assertBothFree(false);
            }
            assertThrows(IllegalMonitorStateException.class, lock::unlock);
            assertThrows(IllegalMonitorStateException.class, lock::fence);
            end.accept(transaction);
            assertBothFree(true);
            assertEquals(0, registry.table.size());
        }
        assertEquals(0, warningsWith(""));
    }

    @Test
    void aReadOnlyTransactionKeepsNoLock() throws Exception {
        var definition = new DefaultTransactionDefinition();
        definition.setReadOnly(true);
        var transaction = manager.getTransaction(definition);
        useBoth();
        assertBothFree(true);
        manager.commit(transaction);
    }

    @Test
    void anInnerScopeDoesNotReleaseTheLockOfASuspendedTransaction() throws Exception {
        var outer = begin();
        useLock();
        for (var propagation : List.of(Propagation.REQUIRES_NEW, Propagation.NOT_SUPPORTED)) {
            var inner = begin(propagation.value());
            useLock();
            manager.commit(inner);
            assertFalse(isFree(rival));
        }
        manager.commit(outer);
        assertTrue(isFree(rival));
    }

    @Test
    void aLockThatWasTakenAgainOutlastsTheTransaction() throws Exception {
        var transaction = begin();
        useBoth();
        lock.lock();
        var jobLock = provider.lock(job()).orElseThrow();
        manager.commit(transaction);
        assertBothFree(false);
        lock.unlock();
        jobLock.unlock();
        assertBothFree(true);
    }

    @Test
    void anUnlockInACallbackOfTheTransactionReleases() throws Exception {
        var transaction = begin();
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                useBoth();
            }

            @Override
            public void afterCompletion(int status) {
                useBoth();
            }
        });
        manager.commit(transaction);
        assertBothFree(true);
    }

    @Test
    void anExtendedJobKeepsItsMinimumInsideAndAfterTheTransaction() throws Exception {
        var minimum = Duration.ofMinutes(1);
        var transaction = begin();
        provider.lock(job()).orElseThrow().extend(HOUR, minimum).orElseThrow().unlock();
        assertTrue(provider.lock(job()).isEmpty());
        pass(minimum);
        provider.lock(job("job", HOUR, minimum)).orElseThrow().unlock();
        manager.commit(transaction);
        assertFalse(isJobFree());
        pass(minimum);
        assertTrue(isJobFree());
    }

    @Test
    void aTtlStillEndsALockThatWaitsForItsTransaction() throws Exception {
        var transaction = begin();
        useLock();
        lock.lock();
        registry.renewLock("order", Duration.ofMillis(1));
        until(() -> isFree(rival));
        assertThrows(ConcurrentModificationException.class, lock::unlock);
        lock.lock();
        manager.commit(transaction);
        assertFalse(isFree(rival));
        lock.unlock();
        assertTrue(isFree(rival));
    }

    @Test
    void aKnownLossFailsTheUnlock() throws Exception {
        var transaction = begin();
        lock.lock();
        cluster.revoke(lockKey("order"));
        until(() -> !lock.grant().isValid());
        assertThrows(ConcurrentModificationException.class, lock::unlock);
        manager.rollback(transaction);
        assertEquals(0, registry.table.size());
    }

    @Test
    void aFailedReleaseIsLoggedAndDoesNotFailTheCommit() throws Exception {
        var transaction = begin();
        lock.lock();
        var grant = lock.grant();
        lock.unlock();
        cluster.revoke(lockKey("order"));
        until(() -> !grant.isValid());
        manager.commit(transaction);
        assertEquals(1, warningsWith("after its transaction"));
        assertBothFree(true);
    }

    @EnableTransactionManagement(order = 0)
    @EnableSchedulerLock(defaultLockAtMostFor = "1h")
    static class LockedInsideItsTransaction {
        @Transactional
        @SchedulerLock(name = "job")
        public void run(Runnable beforeCommit) {
            LockAssert.assertLocked();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    beforeCommit.run();
                }
            });
        }
    }

    @Test
    void anAnnotatedJobIsLockedUntilItsCommit() throws Exception {
        var application = application(properties(), LockedInsideItsTransaction.class);
        application.registerBean(DataSourceTransactionManager.class, database());
        application.refresh();
        application.getBean(LockedInsideItsTransaction.class)
                .run(() -> assertFalse(assertDoesNotThrow(this::isJobFree)));
        until(this::isJobFree);
    }
}
