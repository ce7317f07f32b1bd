package palisade;

import java.util.LinkedHashSet;
import java.util.Set;

/** Something that happens once, perhaps with a failure as its cause. It is used under the lock of a {@link Hub}. */
final class Signal {
    private Set<Runnable> listeners = new LinkedHashSet<>();
    private Failure cause;

    static Signal past() {
        var signal = new Signal();
        signal.set();
        return signal;
    }

    boolean isSet() {
        return listeners == null;
    }

    Failure cause() {
        return cause;
    }

    void set() {
        set(null);
    }

    /** Only the first call counts. */
    void set(Failure why) {
        if (listeners != null) {
            var told = listeners;
            listeners = null;
            cause = why;
            told.forEach(Runnable::run);
        }
    }

    /** Runs the listener when the signal is set, or now if it is. */
    void listen(Runnable listener) {
        if (listeners == null) {
            listener.run();
        } else {
            listeners.add(listener);
        }
    }

    void unlisten(Runnable listener) {
        if (listeners != null) {
            listeners.remove(listener);
        }
    }

    /** Listens only until another signal is set, so that a long-lived signal does not collect listeners. */
    void listenUntil(Signal end, Runnable listener) {
        listen(listener);
        end.listen(() -> unlisten(listener));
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
