package palisade;

import java.util.HashSet;
import java.util.List;

/** Something that happens once, perhaps with a failure as its cause. It is used under the lock of a {@link Hub}. */
final class Signal {
    /** The ends of the list of listeners that have not run to their end. */
    private Listener first;
    private Listener last;
    private volatile boolean isSet;
    private Failure cause;

    /** An entry in the list. A lock cycle adds many, so they are removed without hashing or searching. */
    final class Listener {
        private final Runnable work;
        private Listener previous;
        private Listener next;

        private Listener(Runnable work) {
            this.work = work;
        }

        /** Has no effect once the signal is set, or when it is repeated. */
        void cancel() {
            if (isSet || (previous == null && first != this)) {
                return;
            }
            link(previous, next);
            previous = null;
            next = null;
        }
    }

    static Signal past() {
        var signal = new Signal();
        signal.set();
        return signal;
    }

    /** A signal that is set when all of these are. */
    static Signal all(List<Signal> signals) {
        var all = signals.isEmpty() ? past() : new Signal();
        var left = new HashSet<>(signals);
        signals.forEach(signal -> signal.listen(() -> {
            left.remove(signal);
            if (left.isEmpty()) {
                all.set();
            }
        }));
        return all;
    }

    /** Needs no lock. */
    boolean isSet() {
        return isSet;
    }

    Failure cause() {
        return cause;
    }

    void set() {
        set(null);
    }

    /** Only the first cause counts. */
    void set(Failure why) {
        if (!isSet) {
            isSet = true;
            cause = why;
        }
        resume();
    }

    /** If the signal is set, runs the listeners that are left. An error such as a full heap can leave some. */
    void resume() {
        if (!isSet) {
            return;
        }
        // The list is detached, because a listener may set this signal again.
        var left = first;
        link(null, null);
        try {
            for (; left != null; left = left.next) {
                left.work.run();
            }
        } finally {
            first = left;
        }
    }

    /** Runs the work when the signal is set, or now if it is. */
    Listener listen(Runnable work) {
        var listener = new Listener(work);
        if (isSet) {
            work.run();
        } else {
            link(last, listener);
            last = listener;
        }
        return listener;
    }

    /** Makes two listeners neighbors. Null stands for an end of the list. */
    private void link(Listener before, Listener after) {
        if (before == null) {
            first = after;
        } else {
            before.next = after;
        }
        if (after == null) {
            last = before;
        } else {
            after.previous = before;
        }
    }

    /** Listens only until another signal is set, so that a long-lived signal does not collect listeners. */
    void listenUntil(Signal end, Runnable listener) {
        end.listen(listen(listener)::cancel);
    }

    /** A signal that is set with this one at the latest, and then has the same cause. */
    Signal child() {
        var child = new Signal();
        listenUntil(child, () -> child.set(cause));
        return child;
    }

    void throwCause() {
        if (cause != null) {
            throw cause;
        }
    }
}
