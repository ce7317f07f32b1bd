package palisade;

import java.util.LinkedHashSet;
import java.util.Set;

/** The unconfirmed calls that free keys of sessions which the client no longer renews. */
final class LateReleases {
    private final Set<Release> pending = new LinkedHashSet<>();

    interface Release {
        Call start(Signal life);
    }

    void add(Release release, Signal life) {
        pending.add(release);
        var done = release.start(life).done;
        done.listen(() -> {
            if (done.cause() != Failure.CLOSED) {
                pending.remove(release);
            }
        });
    }

    /** Starts the calls again that closing has ended. The result is set when all are over. */
    Signal retry(Signal life) {
        return Signal.all(pending.stream().map(release -> release.start(life).done).toList());
    }
}
