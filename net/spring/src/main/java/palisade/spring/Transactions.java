package palisade.spring;

import java.util.List;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Defers releases to the end of this thread's transaction, so that the next holder sees what was committed. */
final class Transactions {
    private static final boolean IS_PRESENT = ClassUtils.isPresent(
            "org.springframework.transaction.support.TransactionSynchronization", Transactions.class.getClassLoader());

    private Transactions() { }

    interface Release {
        void release();
    }

    /** Returns false, and does nothing, unless this thread is in a transaction that may write. */
    static boolean defer(String key, Release release) {
        return IS_PRESENT && Callback.register(key, release);
    }

    /** Returns the releases that wait for this thread's transaction. */
    static List<Release> deferred() {
        return IS_PRESENT ? Callback.releases() : List.of();
    }

    /** Only this class needs spring-tx. */
    private record Callback(String key, Release release) implements TransactionSynchronization {
        static boolean mayWrite() {
            return TransactionSynchronizationManager.isSynchronizationActive()
                    && TransactionSynchronizationManager.isActualTransactionActive()
                    && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
        }

        static boolean register(String key, Release release) {
            if (!mayWrite()) {
                return false;
            }
            TransactionSynchronizationManager.registerSynchronization(new Callback(key, release));
            return true;
        }

        static List<Release> releases() {
            return !mayWrite() ? List.of() : TransactionSynchronizationManager.getSynchronizations().stream()
                    .filter(Callback.class::isInstance).map(callback -> ((Callback) callback).release).toList();
        }

        /** A transactional event listener may wait for another thread that needs the lock. */
        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void afterCompletion(int status) {
            try {
                release.release();
            } catch (RuntimeException e) {
                LogFactory.getLog(Transactions.class)
                        .warn("cannot release `" + key + "` after its transaction: " + e.getMessage());
            }
        }
    }
}
