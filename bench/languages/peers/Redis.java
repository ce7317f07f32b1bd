import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Redisson's lock, which its watchdog renews as a session renews the locks of the other systems. */
final class Redis implements Workload.Service {
    private final RedissonClient client;

    Redis(String address, int callers) {
        var config = new Config();
        // With a connection for each caller, Redis covers the most commands with one sync.
        config.useSingleServer().setAddress("redis://" + address)
                .setConnectionPoolSize(callers).setConnectionMinimumIdleSize(callers);
        client = Redisson.create(config);
    }

    @Override
    public Workload.Locker newLocker() {
        return key -> {
            RLock lock = client.getLock(key);
            lock.lock();
            return lock::unlock;
        };
    }
}
