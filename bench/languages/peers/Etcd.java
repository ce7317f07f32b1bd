import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Lock;

/** etcd's lock service through jetcd. */
final class Etcd implements Workload.Service {
    // A lease that expired during the run would cost etcd a commit in the round of another system.
    private static final long TTL_SECONDS = 3600;

    private final Client client;

    Etcd(String address, int callers) {
        client = Client.builder().endpoints("http://" + address).build();
    }

    @Override
    public Workload.Locker newLocker() throws Exception {
        Lock locks = client.getLockClient();
        // Locks of one lease do not exclude each other.
        long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
        return key -> {
            ByteSequence held = locks.lock(ByteSequence.from(key, UTF_8), lease).get().getKey();
            return () -> locks.unlock(held).get();
        };
    }
}
