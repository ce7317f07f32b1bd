package palisade;

import java.util.List;

/**
 * The state of a lock, an election or a job.
 *
 * @param keyClass the class of the key, or empty if the key has no record
 * @param resource what a fenced lock protects, or empty
 * @param epoch the last epoch that was granted
 * @param holding how many hold the key
 * @param holders the first of those
 * @param waiting how many claims wait in the cluster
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
