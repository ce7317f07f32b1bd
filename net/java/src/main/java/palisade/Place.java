package palisade;

import java.lang.System.Logger.Level;
import java.util.concurrent.CancellationException;

/** Runs a member's work under one place of a pool, and then releases the place. */
final class Place {
    /** How long a place still counts after its work has ended on its own, so that bad work makes no busy loop. */
    private static final long REST_TIME = 5 * Clock.SECOND;

    /** Tells the work to stop. */
    final Signal stop;
    /** Set when the place no longer counts toward the member's share. */
    final Signal done = new Signal();
    /** Negative until the place is granted. */
    int number = -1;

    private final Client client;
    private final Hub hub;
    private final Signal leaving;
    private final Signal returned = new Signal();
    private Lock lock;

    Place(Client client, Signal leaving) {
        this.client = client;
        this.leaving = leaving;
        hub = client.hub;
        stop = leaving.child();
        done.listen(() -> stop.set(Failure.RELEASED));
    }

    /** Takes the grant, in the thread that will run the work. */
    void begin(Claim claim, String resource, LockOptions.Settings settings) {
        number = claim.answer.place;
        lock = new Lock(client, client.reentry.add(claim, new Reentry.Mode(resource, false, true, false), true));
        lock.signal = stop;
        lock.level.open(Blocks.Kind.LEADER, false);
        claim.limitTo(settings.maxHold);
        claim.over.listen(() -> {
            if (claim.over.cause() != Failure.RELEASED) {
                stop.set(claim.over.cause());
            }
        });
        stop.listenUntil(returned,
                () -> returned.listen(hub.after(Clock.nanos(settings.stopTimeout), this::giveUp)::cancel));
    }

    /** Runs without the hub's lock. The work is never interrupted, because it could then not save its note. */
    void serve(Work.Returning<Lock, Exception> work) {
        Throwable thrown = null;
        try {
            lock.check();
            var rest = Futures.start(work, lock);
            thrown = rest == null ? null : Futures.failureOf(rest, hub, done).join();
        } catch (Throwable e) {
            thrown = e;
        }
        end(thrown);
    }

    private void end(Throwable thrown) {
        long ended = Clock.now();
        var released = hub.get(() -> {
            returned.set();
            lock.claim.remaining(); // A lease that has just run out explains the end.
            if (thrown == null && !stop.isSet()) {
                hub.log(Level.WARNING, name() + " returned before it was told to stop");
            } else if (thrown != null && !(stop.isSet() && Failure.chainOf(thrown).anyMatch(Place::isStop))) {
                hub.log(Level.WARNING, name() + " failed: " + thrown);
            }
            return lock.level.stop(Failure.RELEASED);
        });
        long restUntil = stop.isSet() ? ended : ended + REST_TIME;
        hub.insist(() -> {
            client.proxies.limit().awaitUntil(ended + Hold.RELEASE_TIME, released);
            new Limit(client.proxies, leaving).awaitUntil(restUntil);
        });
    }

    private static boolean isStop(Throwable thrown) {
        return thrown instanceof LostException || thrown instanceof InterruptedException
                || thrown instanceof CancellationException;
    }

    /** Takes the place from work that ignores its signal. */
    private void giveUp() {
        if (lock.claim.cause() == null) {
            lock.claim.maxHold = new MaxHold(lock.claim, Clock.now(), Failure.lost(name() + " did not stop in time; "
                    + "hint: return when shouldStop() is true, or raise stopTimeout"));
        }
        lock.level.stop(Failure.RELEASED);
        done.set();
    }

    private String name() {
        return "the work for place " + number + " of " + Failure.quoted(lock.key());
    }
}
