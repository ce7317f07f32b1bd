package palisade;

import java.util.LinkedHashSet;
import java.util.Set;

/** The unconfirmed calls that free keys, and that outlast the leases of their sessions. */
final class LateReleases {
    private final Set<Release> pending = new LinkedHashSet<>();

    interface Release {
        Call start(Signal life);
    }

    /** The result is set when the first call is over. */
    Signal add(Release release, Signal life) {
        pending.add(release);
        var done = release.start(life).done;
        done.listen(() -> {
            if (done.cause() != Failure.CLOSED) {
                pending.remove(release);
            }
        });
        return done;
    }

    /** Starts the calls again that closing has ended. The result is set when all are over. */
    Signal retry(Signal life) {
        return Signal.all(pending.stream().map(release -> release.start(life).done).toList());
    }
}
