package palisade;

import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** Something that happens once, perhaps with a failure as its cause. It is used under the lock of a {@link Hub}. */
final class Signal {
    /** The listeners that have not run to their end, or null if there are none. */
    private Set<Runnable> listeners;
    private boolean isSet;
    private Failure cause;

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
        if (!isSet || listeners == null) {
            return;
        }
        var left = listeners;
        listeners = null;
        try {
            for (var each = left.iterator(); each.hasNext(); each.remove()) {
                each.next().run();
            }
        } finally {
            listeners = left.isEmpty() ? null : left;
        }
    }

    /** Runs the listener when the signal is set, or now if it is. */
    void listen(Runnable listener) {
        if (isSet) {
            listener.run();
            return;
        } else if (listeners == null) {
            listeners = new LinkedHashSet<>();
        }
        listeners.add(listener);
    }

    void unlisten(Runnable listener) {
        if (!isSet && listeners != null) {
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
