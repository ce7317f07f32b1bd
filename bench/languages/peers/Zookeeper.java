import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Curator's mutex. All callers share one session. */
final class Zookeeper implements Workload.Service {
    private final CuratorFramework client;

    Zookeeper(String address, int callers) throws InterruptedException {
        // The ensemble tracker could move the connection away from the leader.
        client = CuratorFrameworkFactory.builder().connectString(address).ensembleTracker(false)
                .retryPolicy(new ExponentialBackoffRetry(1000, 3)).build();
        client.start();
        client.blockUntilConnected();
    }

    @Override
    public Workload.Locker newLocker() {
        return key -> {
            var mutex = new InterProcessMutex(client, "/" + key);
            mutex.acquire();
            return mutex::release;
        };
    }
}
