package palisade;

import java.time.Duration;
import java.util.List;

/**
 * The state of a lock, an election or a job, as returned by {@link Reads#describe}.
 *
 * @param keyClass {@code fenced}, {@code advisory}, {@code election} or {@code once}, or empty if the key has no record
 * @param resource the resource that a fenced lock protects, or empty
 * @param epoch the epoch of the latest grant
 * @param holding the number of holders
 * @param holders the first 100 holders
 * @param waiting the number of waiters in the cluster's queue, without callers that are still queued inside a client
 * @param waiters the first 100 waiters
 * @param transitions the last 8 transitions, newest first
 * @param value the value of an election's leader, or empty
 * @param valueHex the value in hexadecimal if the value is not valid UTF-8, and otherwise empty
 */
public record Description(String keyClass, String resource, long epoch, long holding, List<Holder> holders,
        long waiting, List<Waiter> waiters, List<Transition> transitions, String value, String valueHex) {
    /**
     * A session in the queue of a key.
     *
     * @param sessionId the ID of the session
     * @param owner the name of the session's client, or empty
     * @param shared whether the session has asked for a shared lock
     * @param waited how long the wait has lasted
     */
    public record Waiter(String sessionId, String owner, boolean shared, Duration waited) {
        static Waiter of(Json json) {
            return new Waiter(json.get("session_id").text(""), json.get("owner").text(""), json.get("shared").flag(),
                    json.get("waited_ms").millis());
        }
    }

    /**
     * The start or the end of a grant.
     *
     * @param what the type of the transition, such as {@code granted}
     * @param cause why the session ended, or empty
     * @param sessionId the ID of the grant's session
     * @param owner the name of the session's client, or empty
     * @param epoch the epoch of the grant
     * @param ago how long before the read the transition happened
     * @param by the operator who took the key away, or empty
     * @param reason the reason that the operator gave, or empty
     */
    public record Transition(String what, String cause, String sessionId, String owner, long epoch, Duration ago,
            String by, String reason) {
        static Transition of(Json json) {
            return new Transition(json.get("what").text(""), json.get("cause").text(""),
                    json.get("session_id").text(""), json.get("owner").text(""), json.get("epoch").digits(0),
                    json.get("ago_ms").millis(), json.get("by").text(""), json.get("reason").text(""));
        }
    }

    static Description of(Json json) {
        return new Description(json.get("class").text(""), json.get("resource").text(""),
                json.get("epoch").digits(), json.get("holding").number(),
                json.get("holders").list().stream().map(Holder::of).toList(), json.get("waiting").number(),
                json.get("waiters").list().stream().map(Waiter::of).toList(),
                json.get("transitions").list().stream().map(Transition::of).toList(), json.content(),
                json.get("value_hex").text(""));
    }
}
