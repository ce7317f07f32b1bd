package palisade;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;

/** The work that a close waits for. A block lasts from a grant until the application releases the grant. */
final class Blocks {
    final Set<Open> running = new LinkedHashSet<>();
    /** The blocks that are running, or whose release or result is on its way to the cluster. */
    final Set<Open> awaited = new LinkedHashSet<>();
    /** The blocks that delay the signal of a close. */
    final Set<Open> graced = new LinkedHashSet<>();

    /** Runs when a close has less to wait for. */
    private final Runnable onProgress;

    enum Kind { LOCK, JOB, LEADER }

    /** One block, which begins when it is created. */
    final class Open {
        /** The thread that holds the grant, or null. */
        Thread thread = Thread.currentThread();
        /** It has neither a callback nor quarantine, so the application may simply drop it after a loss. */
        final boolean isPlain;
        private final String key;
        private final Kind kind;

        Open(String key, Kind kind, boolean isPlain) {
            this.key = key;
            this.kind = kind;
            this.isPlain = isPlain;
            running.add(this);
            awaited.add(this);
            if (kind != Kind.LEADER) {
                graced.add(this);
            }
        }

        /** Records the end of the work. The signal is set when the cluster has confirmed the release or the result. */
        void end(Signal confirmed) {
            thread = null;
            running.remove(this);
            if (kind == Kind.LOCK && graced.remove(this)) {
                onProgress.run();
            }
            confirmed.listen(this::stopWaiting);
        }

        void stopWaiting() {
            awaited.remove(this);
            graced.remove(this);
            onProgress.run();
        }
    }

    Blocks(Runnable onProgress) {
        this.onProgress = onProgress;
    }

    List<String> runningKeys(Predicate<Open> filter) {
        return running.stream().filter(filter).map(block -> block.key).distinct().toList();
    }
}
