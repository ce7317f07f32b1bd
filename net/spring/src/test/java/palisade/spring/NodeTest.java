package palisade.spring;

import java.time.Clock;
import java.time.Duration;
import java.time.ZoneOffset;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.concurrent.locks.Lock;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.StreamHandler;
import java.util.stream.Stream;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import palisade.Client;
import palisade.TestCluster;

/** Gives each test a real node, a key prefix of its own, and the warnings that were logged. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class NodeTest {
    static final Duration HOUR = Duration.ofHours(1);
    /** Stops when the JVM ends. */
    static TestCluster cluster;
    private static final Logger LOGGER = Logger.getLogger("palisade");

    final String prefix = UUID.randomUUID() + "/";
    private final List<String> warnings = new CopyOnWriteArrayList<>();
    private final Deque<AutoCloseable> resources = new ArrayDeque<>();
    final Client client = closing(cluster.client());

    @BeforeAll
    static void startNode() throws InterruptedException {
        if (cluster == null) {
            cluster = TestCluster.start();
        }
    }

    @BeforeEach
    void recordWarnings() {
        var handler = new StreamHandler() {
            @Override
            public void publish(LogRecord entry) {
                if (entry.getLevel() == Level.WARNING) {
                    warnings.add(entry.getMessage());
                }
            }
        };
        LOGGER.addHandler(handler);
        closing(() -> LOGGER.removeHandler(handler));
    }

    @AfterEach
    void closeResources() throws Exception {
        // Closing then does not wait for the job locks that a test has left.
        pass(Duration.ofDays(1));
        try {
            for (var resource : resources) {
                resource.close();
            }
        } finally {
            ClockProvider.setClock(Clock.systemUTC());
        }
    }

    final <T extends AutoCloseable> T closing(T resource) {
        resources.push(resource);
        return resource;
    }

    long warningsWith(String text) {
        return warnings.stream().filter(warning -> warning.contains(text)).count();
    }

    /** Takes ShedLock's clock for the cluster's, so that {@link #pass} moves both. */
    PalisadeLockProvider provider(Client through) {
        return closing(new PalisadeLockProvider(through, prefix, ClockProvider::now));
    }

    /** Has its own client, like another instance of the application. */
    PalisadeLockRegistry registry() {
        return registry(cluster.builder());
    }

    PalisadeLockRegistry registry(Client.Builder builder) {
        return closing(new PalisadeLockRegistry(closing(builder.build()), prefix, builder));
    }

    String lockKey(String name) {
        return prefix + "lock/" + name;
    }

    /** Returns an application that is ready for its refresh. */
    AnnotationConfigApplicationContext application(Map<String, Object> properties, Class<?>... classes) {
        var context = closing(new AnnotationConfigApplicationContext());
        context.getEnvironment().getPropertySources().remove("systemEnvironment");
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
        Stream.of(classes).forEach(context::register);
        context.register(PalisadeAutoConfiguration.class);
        return context;
    }

    Map<String, Object> properties() {
        return Map.of("palisade.url", cluster.url(), "palisade.prefix", prefix);
    }

    static DataSource database() {
        return new DriverManagerDataSource("jdbc:h2:mem:" + UUID.randomUUID() + ";DB_CLOSE_DELAY=-1");
    }

    static LockConfiguration job(String name, Duration atMost, Duration atLeast) {
        return new LockConfiguration(ClockProvider.now(), name, atMost, atLeast);
    }

    static LockConfiguration job() {
        return job("job", HOUR, Duration.ZERO);
    }

    /** Advances ShedLock's clock, and stops it there. */
    static void pass(Duration time) {
        ClockProvider.setClock(Clock.fixed(ClockProvider.now().plus(time), ZoneOffset.UTC));
    }

    /** Uses a virtual thread in the profile boot4, so that the two runs of the tests cover both kinds of thread. */
    static <T> Future<T> aside(Callable<T> work) {
        var executor = new SimpleAsyncTaskExecutor();
        executor.setDaemon(true);
        executor.setVirtualThreads(Boolean.getBoolean("test.virtual"));
        return executor.submit(work);
    }

    static void until(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(5);
        }
    }

    /** Asks in another thread, so that the lock is not re-entered. */
    static boolean isFree(Lock lock) throws Exception {
        return aside(() -> {
            boolean isFree = lock.tryLock();
            if (isFree) {
                lock.unlock();
            }
            return isFree;
        }).get();
    }
}
