package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.springframework.dao.CannotAcquireLockException;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import palisade.FenceAt;

final class TakeoverTest extends NodeTest {
    private final TransactionTemplate transaction =
            new TransactionTemplate(new DataSourceTransactionManager(database()));
    private final PalisadeLockRegistry registry = registry();
    private final List<String> takeovers = new CopyOnWriteArrayList<>();
    private final FenceAt.Takeover recorded = (fence, id) -> takeovers.add(fence + " " + id);

    private PalisadeLock fenced() {
        return registry.obtain("order", FenceAt.of(recorded));
    }

    @Test
    void lockingTakesOverOnceEvenIfOnlyAReentryAsksForIt() throws Exception {
        for (var outer : List.of(fenced(), registry.obtain("order"))) {
            takeovers.clear();
            outer.lock();
            assertTrue(fenced().tryLock());
            transaction.executeWithoutResult(status -> fenced().lock());
            assertEquals(List.of(outer.fence() + " " + outer.cluster()), takeovers);
            for (int level = 0; level < 3; level++) {
                outer.unlock();
            }
            assertTrue(isFree(registry().obtain("order")));
        }
    }

    @Test
    void aFailedTakeoverLeavesTheLockFree() throws Exception {
        var cause = new IOException("it is down");
        var lock = registry.obtain("order", FenceAt.of((fence, id) -> {
            throw cause;
        }));
        assertSame(cause, assertThrows(CannotAcquireLockException.class, lock::lock).getRootCause());
        assertThrows(IllegalMonitorStateException.class, lock::fence);
        assertEquals(0, registry.table.size());
        until(() -> isFree(fenced()));
    }

    @Test
    void noTakeoverRunsInsideATransaction() {
        Runnable refused = () -> transaction.executeWithoutResult(status -> assertTrue(
                assertThrows(CannotAcquireLockException.class, fenced()::lock).getMessage().contains("outside the")));
        refused.run();
        var outer = registry.obtain("order");
        outer.lock();
        refused.run();
        outer.fence();
        outer.unlock();
        assertEquals(List.of(), takeovers);
    }

    @Test
    void aLeaderIsElectedOnlyAfterItsTakeoverHasSucceeded() throws Exception {
        var initiator = new PalisadeLeaderInitiator(registry, new DefaultCandidate(), FenceAt.of((fence, id) -> {
            takeovers.add(fence);
            if (takeovers.size() == 1) {
                throw new IOException("it is down");
            }
        }));
        closing(initiator::stop);
        initiator.start();
        until(() -> initiator.grant().isPresent());
        assertEquals(1, takeovers.indexOf(initiator.grant().orElseThrow().fence()));
        assertEquals(1, warningsWith("it is down"));
    }
}
