package palisade;

import java.time.Duration;

/** The time limit of a grant. */
final class MaxHold {
    private final Claim claim;
    final long end;
    private final Failure exceeded;

    MaxHold(Claim claim, long end, Failure exceeded) {
        this.claim = claim;
        this.end = end;
        this.exceeded = exceeded;
        var timer = claim.session.proxies.hub.after(end - Clock.now(), this::enforce);
        claim.over.listen(() -> {
            if (!isExceeded()) {
                timer.cancel();
            }
        });
    }

    /** Null stands for no limit. */
    static Duration checked(Duration longest) {
        if (longest != null && (longest.isNegative() || longest.isZero())) {
            throw new IllegalArgumentException("the maximum hold time must be greater than 0, not " + longest);
        }
        return longest;
    }

    /** Whether this limit has ended the grant. */
    boolean isExceeded() {
        return claim.over.cause() == exceeded;
    }

    /** Reads the clock, and ends the grant if its time is over. */
    long remaining() {
        long left = end - Clock.now();
        if (left <= 0 && !claim.over.isSet()) {
            claim.lose(exceeded);
        }
        return left;
    }

    /** Also completes a loss that an error has interrupted. */
    private void enforce() {
        if (claim.cause() == null || isExceeded()) {
            claim.lose(exceeded);
        }
    }
}
