package palisade;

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
 */
public record Description(String keyClass, String resource, long epoch, long holding, List<Holder> holders,
        long waiting) {
    static Description of(Json json) {
        json.get("waiters").list();
        json.get("transitions").list();
        return new Description(json.get("class").text(""), json.get("resource").text(""), json.get("epoch").digits(),
                json.get("holding").number(), json.get("holders").list().stream().map(Holder::of).toList(),
                json.get("waiting").number());
    }
}
