package palisade.spring;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import palisade.RefusedException;

/**
 * Warns of failed attempts to lock, because a caller may retry silently, as Spring's leader initiator does. Each cause
 * is logged once a minute.
 */
final class FailureLog {
    private static final long INTERVAL = TimeUnit.MINUTES.toNanos(1);
    /** A refusal can depend on the key, so it is logged for several keys. An application may have millions. */
    private static final int REFUSED_KEYS_MAX = 5;

    private final Log log;
    private final Mutex mutex = new Mutex();
    private final Map<String, Interval> byCause = new HashMap<>();

    private record Interval(long began, Set<String> keys) { }

    FailureLog(Class<?> source) {
        log = LogFactory.getLog(source);
    }

    void warn(String key, Throwable failure, String message) {
        if (failure instanceof RefusedException refusal ? isNew(refusal.code(), key, REFUSED_KEYS_MAX)
                : isNew(failure.getClass().getName(), key, 1)) {
            log.warn(message);
        }
    }

    /** Makes the next failure count as new. */
    void reset() {
        mutex.run(byCause::clear);
    }

    private boolean isNew(String cause, String key, int keysMax) {
        long now = System.nanoTime();
        return mutex.get(() -> {
            byCause.values().removeIf(interval -> now - interval.began >= INTERVAL);
            var keys = byCause.computeIfAbsent(cause, unused -> new Interval(now, new HashSet<>())).keys;
            return keys.size() < keysMax && keys.add(key);
        });
    }
}
