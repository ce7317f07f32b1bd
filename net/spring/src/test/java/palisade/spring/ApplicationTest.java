package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.ConcurrentModificationException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.function.Function;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.MapPropertySource;
import org.springframework.integration.channel.DirectChannel;
import org.springframework.integration.channel.QueueChannel;
import org.springframework.integration.config.EnableIntegration;
import org.springframework.integration.dsl.IntegrationFlow;
import org.springframework.integration.support.MessageBuilder;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import palisade.Client;

/** The auto-configuration, in real application contexts. */
final class ApplicationTest extends NodeTest {
    @Test
    void theUrlTurnsTheConfigurationOn() {
        var without = application(Map.of());
        without.refresh();
        assertEquals(Map.of(), without.getBeansOfType(Client.class));
        var failure = assertThrows(RuntimeException.class, application(Map.of("palisade.url", ""))::refresh);
        assertTrue(failure.getMessage().contains("palisade.url is empty"));
    }

    /** Runs in a class loader that lacks some frameworks, and returns the kinds of lock that it could take. */
    @EnableAutoConfiguration
    public static class Minimal implements Function<Map<String, Object>, String> {
        @Override
        public String apply(Map<String, Object> properties) {
            try (var context = new AnnotationConfigApplicationContext()) {
                context.getEnvironment().getPropertySources().addFirst(new MapPropertySource("test", properties));
                context.register(Minimal.class);
                context.refresh();
                String kinds = "";
                if (context.containsBean("palisadeLockProvider")) {
                    var job = new LockConfiguration(Instant.now(), "job", Duration.ofHours(1), Duration.ZERO);
                    context.getBean(LockProvider.class).lock(job).orElseThrow().unlock();
                    kinds += "job";
                }
                if (context.containsBean("palisadeLockRegistry")) {
                    var lock = context.getBean(LockRegistry.class).obtain("a");
                    lock.lock();
                    lock.unlock();
                    kinds += "registry";
                }
                return kinds;
            }
        }
    }

    private Object runWithout(String jars) throws Exception {
        var path = new ArrayList<URL>();
        for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (!Path.of(entry).getFileName().toString().matches(".*(jdbc|actuator|health|" + jars + ").*")) {
                path.add(Path.of(entry).toUri().toURL());
            }
        }
        var loader = closing(new URLClassLoader(path.toArray(URL[]::new), ClassLoader.getPlatformClassLoader()));
        Thread.currentThread().setContextClassLoader(loader);
        var minimal = loader.loadClass(Minimal.class.getName());
        return minimal.getMethod("apply", Map.class).invoke(minimal.getConstructor().newInstance(), properties());
    }

    @Test
    void eachFrameworkIsOptional() throws Exception {
        assertEquals("job", runWithout("spring-integration|spring-tx"));
        assertEquals("registry", runWithout("shedlock"));
    }

    @EnableIntegration
    static class Flows {
        final QueueChannel output = new QueueChannel();

        @Bean
        IntegrationFlow pairs(PalisadeLockRegistry locks) {
            return IntegrationFlow.from("input").aggregate(aggregator -> aggregator.lockRegistry(locks)
                    .correlationStrategy(message -> "all").releaseStrategy(group -> group.size() == 2)
                    .role("leader").autoStartup(false)).channel(output).get();
        }
    }

    @Test
    void anApplicationStartsInAnOutageAndItsAggregatorRunsWhileItLeads() throws Exception {
        var relay = closing(new Relay());
        relay.isDown = true;
        var application = application(Map.of("palisade.url", relay.url(), "palisade.prefix", prefix), Flows.class);
        application.registerBean(PalisadeLeaderInitiator.class,
                () -> new PalisadeLeaderInitiator(application.getBean(PalisadeLockRegistry.class)));
        application.refresh();
        var input = application.getBean("input", DirectChannel.class);
        assertEquals(0, input.getSubscriberCount());
        relay.isDown = false;
        until(() -> input.getSubscriberCount() == 1);
        Stream.of(1, 2).forEach(number -> input.send(MessageBuilder.withPayload(number).build()));
        assertEquals(List.of(1, 2), application.getBean(Flows.class).output.receive().getPayload());
        application.getBean(PalisadeLeaderInitiator.class).stop();
        assertEquals(0, input.getSubscriberCount());
    }

    @Test
    void aShutdownDoesNotHandOverALockWhoseThreadStillWorks() throws Exception {
        var properties = new HashMap<String, Object>(properties());
        properties.put("palisade.close-grace", "0");
        var application = application(properties);
        application.refresh();
        var lock = application.getBean(PalisadeLockRegistry.class).obtain("a");
        lock.lock();
        var shutdown = aside(Executors.callable(application::close));
        until(lock.grant()::shouldStop);
        var other = registry().obtain("a");
        assertFalse(isFree(other));
        assertThrows(ConcurrentModificationException.class, lock::unlock);
        shutdown.get();
        assertTrue(isFree(other));
    }

    @Test
    void locksWorkWhileAnExecutorFinishesItsTasks() throws Exception {
        var executor = new ThreadPoolTaskExecutor();
        executor.setWaitForTasksToCompleteOnShutdown(true);
        executor.setAwaitTerminationSeconds(100);
        var application = application(properties());
        application.registerBean(ThreadPoolTaskExecutor.class, () -> executor);
        application.refresh();
        var provider = application.getBean(LockProvider.class);
        var lock = application.getBean(PalisadeLockRegistry.class).obtain("a");
        var task = executor.submit(() -> {
            until(executor.getThreadPoolExecutor()::isShutdown);
            provider.lock(job()).orElseThrow().unlock();
            return isFree(lock);
        });
        application.close();
        assertTrue(task.get());
    }

    @Test
    void theHealthIndicatorFollowsTheClusterAndCanBeRemoved() throws Exception {
        var relay = closing(new Relay());
        var application = application(Map.of("palisade.url", relay.url()));
        application.refresh();
        var indicator = application.getBean("palisadeHealthIndicator");
        var health = indicator.getClass().getInterfaces()[0].getMethod("health");
        relay.isDown = true;
        assertTrue(health.invoke(indicator).toString().startsWith("DOWN"));
        relay.isDown = false;
        until(() -> health.invoke(indicator).toString().startsWith("UP"));

        var without = application(Map.of("palisade.url", relay.url(), "management.health.palisade.enabled", false));
        without.refresh();
        assertFalse(without.containsBean("palisadeHealthIndicator"));
    }
}
