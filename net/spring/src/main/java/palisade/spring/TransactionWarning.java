package palisade.spring;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Warns, at most once a minute, when a transaction commits after a lock was released inside it. */
final class TransactionWarning {
    private static final Log LOG = LogFactory.getLog(TransactionWarning.class);
    private static final long INTERVAL = TimeUnit.MINUTES.toNanos(1);
    private static final boolean HAS_TRANSACTIONS = ClassUtils.isPresent(
            "org.springframework.transaction.support.TransactionSynchronization",
            TransactionWarning.class.getClassLoader());

    private final String hint;
    private final AtomicLong quietUntil = new AtomicLong(System.nanoTime());

    TransactionWarning(String hint) {
        this.hint = hint;
    }

    void onRelease(String key) {
        if (HAS_TRANSACTIONS) {
            AtCommit.register(this, key);
        }
    }

    private void warn(String key, String transaction) {
        long now = System.nanoTime();
        long until = quietUntil.get();
        if (now - until >= 0 && quietUntil.compareAndSet(until, now + INTERVAL)) {
            LOG.warn("`" + key + "` was released before its transaction committed"
                    + (transaction == null ? "" : " in " + transaction)
                    + ", so the next holder can read stale data; hint: " + hint);
        }
    }

    /**
     * Only this class needs spring-tx. It waits for the commit because a transaction still counts as active in its
     * afterCommit callbacks, where a release is correct.
     */
    private record AtCommit(TransactionWarning warning, String key) implements TransactionSynchronization {
        static void register(TransactionWarning warning, String key) {
            if (TransactionSynchronizationManager.isSynchronizationActive()
                    && TransactionSynchronizationManager.isActualTransactionActive()
                    && !TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
                TransactionSynchronizationManager.registerSynchronization(new AtCommit(warning, key));
            }
        }

        @Override
        public void afterCommit() {
            warning.warn(key, TransactionSynchronizationManager.getCurrentTransactionName());
        }

        /** Ignores the key, so that a transaction keeps one callback however many locks it releases. */
        @Override
        public boolean equals(Object other) {
            return other instanceof AtCommit callback && callback.warning == warning;
        }

        @Override
        public int hashCode() {
            return warning.hashCode();
        }
    }
}
