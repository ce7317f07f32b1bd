package palisade;

/**
 * A warning that another key protects the resource of a lock. The two locks do not exclude each other.
 *
 * @param resource the resource
 * @param other another key that protects the resource
 * @param keys the number of keys that protect the resource, including the key of this lock
 */
public record ResourceConflict(String resource, String other, long keys) {
    static ResourceConflict of(Json json) {
        return new ResourceConflict(json.get("resource").text(), json.get("other").text(), json.get("keys").number());
    }
}
