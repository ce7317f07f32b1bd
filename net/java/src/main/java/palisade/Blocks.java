package palisade;

import java.util.HashSet;
import java.util.List;
import java.util.Set;

/** The work that closing waits for: callbacks, runs, terms, and locks that are confined or have quarantine. */
final class Blocks {
    /** The threads of blocks whose listeners the close has called. A job inside such a block may stop early too. */
    final Set<Thread> toldThreads = new HashSet<>();
    /** Runs when closing has one block less to wait for. */
    private final Runnable onProgress;
    private final Set<Open> running = new HashSet<>();
    /** The blocks that are running, or whose release or result is on its way to the cluster. */
    private final Set<Open> awaited = new HashSet<>();

    /** One block. It continues after its key is lost, because the work may rely on other keys. */
    final class Open {
        /** The thread that is certain to run the block, or null. */
        Thread thread;
        private final String key;

        private Open(String key, Thread thread) {
            this.key = key;
            this.thread = thread;
        }

        /** Records the end of the work. The signal is set when the cluster has confirmed the release or the result. */
        void end(Signal confirmed) {
            running.remove(this);
            confirmed.listen(this::stopWaiting);
        }

        void stopWaiting() {
            awaited.remove(this);
            onProgress.run();
        }
    }

    Blocks(Runnable onProgress) {
        this.onProgress = onProgress;
    }

    Open open(String key, Thread thread) {
        var block = new Open(key, thread);
        running.add(block);
        awaited.add(block);
        return block;
    }

    boolean isAnyRunning() {
        return !running.isEmpty();
    }

    int countAwaited() {
        return awaited.size();
    }

    /** How many of the awaited blocks cannot end while this thread waits. */
    long countOwn() {
        var thread = Thread.currentThread();
        return running.stream().filter(block -> block.thread == thread && awaited.contains(block)).count();
    }

    List<String> runningKeys() {
        return running.stream().map(block -> block.key).distinct().toList();
    }
}
