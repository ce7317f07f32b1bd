package palisade;

import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.WeakHashMap;

/** Knows which thread has which grant, and counts the levels of each grant. */
final class Reentry {
    private final Hub hub;
    private final Blocks blocks;
    /** The grants that have not ended, the newest last. Only a pool or a shared lock gives a thread several. */
    private final Map<Owner, List<Held>> held = new HashMap<>();
    /**
     * Lost grants with open levels. A new grant must not hide the loss from work that re-enters. A grant whose handles
     * are all garbage has no such work.
     */
    private final Map<Owner, WeakReference<Held>> lost = new WeakHashMap<>();
    private boolean hasWarned;

    record Mode(String resource, boolean isShared, boolean isPool, boolean hasQuarantine) { }

    /** The generated methods would take a new JVM tens of milliseconds at its first lock. */
    private record Owner(Thread thread, String key) {
        Owner(String key) {
            this(Thread.currentThread(), key);
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Owner owner && thread == owner.thread && key.equals(owner.key);
        }

        @Override
        public int hashCode() {
            return 31 * thread.hashCode() + key.hashCode();
        }
    }

    /** A grant and its levels. */
    private final class Held {
        final Owner owner;
        final Claim claim;
        /** Null for a leadership or a run, which cannot be re-entered. */
        final Mode mode;
        int levels;
        /** The levels that have not been handed off to a future. */
        int levelsOfThread;

        Held(Claim claim, Mode mode) {
            this.claim = claim;
            this.mode = mode;
            owner = new Owner(claim.key);
        }

        /** Letting a lock run out is a normal way to end it, except in a wrapper or a view. */
        boolean isInUse() {
            boolean hasRunOut = claim.over.isSet() && claim.maxHold != null && claim.maxHold.isExceeded();
            return (hasRunOut ? claim.confinedLevels : levelsOfThread) > 0;
        }

        void ended() {
            disown();
            if (mode != null && isInUse()) {
                lost.remove(owner); // A put would keep the key of an older grant.
                lost.put(owner, new WeakReference<>(this));
            }
        }

        void disown() {
            claim.thread = null;
            var all = held.get(owner);
            if (all != null && all.remove(this) && all.isEmpty()) {
                held.remove(owner);
            }
            if (lostBy(owner) == this) {
                lost.remove(owner);
            }
        }
    }

    /** One hold of a grant. The last level that ends releases the key. */
    final class Level extends Tenure {
        final Claim claim;
        /** Its call has acquired the key. */
        final boolean isFirst;
        /** Null until the application gets the level. */
        Blocks.Open block;
        private final Held grant;
        private final boolean isConfined;
        private boolean isOfThread = true;
        private boolean isCounted = true;

        private Level(Held grant, boolean isConfined) {
            super(grant.claim.session, grant.claim.key, grant.claim.over);
            this.grant = grant;
            this.isConfined = isConfined;
            claim = grant.claim;
            isFirst = grant.levels++ == 0;
            grant.levelsOfThread++;
            claim.confinedLevels += isConfined ? 1 : 0;
        }

        /** Begins the block. A callback or quarantine keeps the block open after a loss. */
        void open(Blocks.Kind kind, boolean outlastsLoss) {
            block = blocks.new Open(key, kind, !outlastsLoss);
            over.listen(() -> {
                if (block.isPlain && over.cause() != Failure.RELEASED && over.cause() != Failure.CLOSED) {
                    block.end(Signal.past());
                }
            });
        }

        /** Takes the level from its thread, whose next task must not re-enter. */
        void handOff() {
            if (block != null) {
                block.thread = null;
            }
            if (isOfThread) {
                isOfThread = false;
                claim.confinedLevels -= isConfined ? 1 : 0;
                grant.levelsOfThread--;
                if (!grant.isInUse()) {
                    grant.disown();
                }
            }
        }

        @Override
        long peek() {
            return over.isSet() ? 0 : claim.peek();
        }

        @Override
        long lease() {
            return claim.remaining();
        }

        @Override
        Signal giveUp() {
            handOff();
            grant.levels -= isCounted ? 1 : 0;
            isCounted = false;
            var released = grant.levels == 0 ? claim.stop(Failure.RELEASED) : Signal.past();
            if (block != null) {
                block.end(released);
            }
            return released;
        }
    }

    Reentry(Hub hub, Blocks blocks) {
        this.hub = hub;
        this.blocks = blocks;
    }

    private Held lostBy(Owner owner) {
        var reference = lost.isEmpty() ? null : lost.get(owner);
        return reference == null ? null : reference.get();
    }

    /** The newest valid grant, or null. */
    private Held heldBy(Owner owner) {
        for (var all = held.get(owner); all != null && !all.isEmpty();) {
            var newest = all.get(all.size() - 1);
            if (newest.claim.remaining() > 0) {
                return newest;
            }
            all.remove(newest);
        }
        return null;
    }

    /** A thread that has asked knows of its loss, so its next lock is a new grant. */
    boolean holds(String key) {
        var owner = new Owner(key);
        boolean holds = heldBy(owner) != null && !hub.stopping.isSet();
        lost.remove(owner);
        return holds;
    }

    /** Records a new grant of this thread, and returns its first level. */
    Level add(Claim claim, Mode mode, boolean isConfined) {
        var grant = new Held(claim, mode);
        var level = new Level(grant, isConfined);
        lost.remove(grant.owner);
        held.computeIfAbsent(grant.owner, unused -> new ArrayList<>(1)).add(grant);
        claim.over.listen(grant::ended);
        return level;
    }

    /** Returns a new level of this thread's grant, or null if the thread has no grant. */
    Level enter(String key, Mode wanted, boolean isConfined) {
        var owner = new Owner(key);
        var valid = heldBy(owner);
        var grant = valid != null ? valid : lostBy(owner);
        if (grant == null) {
            return null;
        }
        var had = grant.mode;
        if (had == null || !Objects.equals(had.resource, wanted.resource) || had.isPool != wanted.isPool
                || (had.isShared && !wanted.isShared) || (wanted.hasQuarantine && !had.hasQuarantine)) {
            throw new IllegalStateException("cannot re-enter " + Failure.quoted(key) + ": the outer lock has different "
                    + "options; hint: use the same resource, mode and quarantine as for the outer lock");
        }
        grant.claim.check();
        return new Level(grant, isConfined);
    }

    /** Reports a wait without a timeout for this thread's own lock. */
    void checkEndlessWait(String key, Mode wanted) {
        var grant = heldBy(new Owner(key));
        if (grant == null || grant.mode == null || grant.claim.maxHold != null || wanted.isPool
                || (wanted.isShared && grant.mode.isShared)) {
            return;
        }
        String problem = "this thread already holds " + Failure.quoted(key) + ", ";
        String hint = "; hint: release the lock first, or use LockOptions.reentrant()";
        if (grant.claim.confinedLevels > 0) {
            throw new IllegalStateException(problem + "and would wait for itself" + hint);
        } else if (!hasWarned) {
            hasWarned = true;
            hub.log(System.Logger.Level.WARNING, problem + "and waits until another thread closes that lock" + hint);
        }
    }
}
