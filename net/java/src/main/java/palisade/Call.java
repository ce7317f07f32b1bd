package palisade;

import java.util.function.BooleanSupplier;
import java.util.function.LongSupplier;
import java.util.function.ObjLongConsumer;

/** A request on its way to its answer. */
final class Call extends Request {
    final Signal done = new Signal();
    Reply reply;
    /** If set: no attempt is sent before this time. */
    LongSupplier due;
    /** If set: replaces the log record that all routes have failed. It runs after each round until it is true. */
    BooleanSupplier failing;
    /** If set: takes each success, with the time when its attempt was sent, and the call goes on. */
    ObjLongConsumer<Reply> repeat;
    /** The latest flight that has carried it. */
    Flight flight;
    /** Null until an attempt has failed. */
    Tour tour;
    /** How many attempts may have taken effect without the client hearing of it. */
    int unheard;

    Call(String path, String members) {
        super(path, members);
    }

    boolean isOver() {
        return done.isSet();
    }

    /** Whether a write that ends with this failure may have taken effect. */
    boolean mayHaveBeenApplied(Failure end) {
        var outcome = end.problem.get("outcome");
        if (end.is("ticket_finished") && path.equals(WRITE)) {
            return !outcome.is("refused") && !outcome.is("cancelled");
        } else if (end.is("guard_failed") || end.is("owned_by_other") || end.is("class_mismatch")) {
            return false; // The cluster has looked the ticket up.
        }
        return unheard > 0;
    }

    /** Gives the call its outcome, and tells whether that was the first. */
    boolean finish(Reply answer, Failure failure) {
        if (isOver()) {
            return false;
        }
        reply = answer;
        done.set(failure);
        return true;
    }

    /** Ends a call that has no answer yet. Other calls of its batch go on. */
    void abandon(Failure why) {
        if (finish(null, why) && flight != null) {
            flight.stepSoon();
        }
    }

    /**
     * Until when the call must leave a URL alone. A lease does not wait for the pauses of other calls. A release waits
     * only for those of a balancer, because a proxy counts releases apart from other calls.
     */
    long restUntil(Endpoint endpoint) {
        long until = tour == null ? 0 : tour.restUntil(endpoint);
        if (lease != null) {
            return until;
        }
        return Math.max(Math.max(until, endpoint.restUntil), path.equals(RELEASE) ? 0 : endpoint.refusesUntil);
    }
}
