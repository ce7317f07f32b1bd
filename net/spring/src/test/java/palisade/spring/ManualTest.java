package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.locks.Lock;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import javax.tools.ToolProvider;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.jdbc.lock.DefaultLockRepository;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.integration.jdbc.lock.LockRepository;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.util.ClassUtils;

/** Compiles and runs the code in the guide. */
final class ManualTest extends NodeTest {
    private static final String PACKAGES = """
            java.time java.util java.util.concurrent javax.sql palisade.spring net.javacrumbs.shedlock.core
            net.javacrumbs.shedlock.spring.annotation net.javacrumbs.shedlock.provider.jdbctemplate
            org.springframework.scheduling.annotation org.springframework.stereotype java.util.concurrent.locks
            org.springframework.integration.leader org.springframework.integration.support.locks
            org.springframework.integration.jdbc.lock org.springframework.jdbc.core jakarta.persistence
            org.springframework.transaction.support org.springframework.boot.ssl java.util.function""";
    private static final String REST = """
            import palisade.FenceAt;
            import org.springframework.context.annotation.Bean;
            import org.springframework.context.annotation.Configuration;
            class Shipping extends ArrayList<String> { void ship(long id, String fence) { add(fence); } }
            record Caller(Jobs jobs, Orders orders) implements Callable<String> {
                public String call() { jobs.report(); orders.ship(7); return orders.shipping().get(0); }
            }
            """;
    private static ClassLoader guide;

    @BeforeAll
    static void compile(@TempDir Path folder) throws IOException {
        var source = new StringBuilder(PACKAGES.replaceAll("\\S+", "import $0.*;")).append(REST);
        var pages = Files.readString(Path.of("../../docs/clients/spring.md")) + Files.readString(Path.of("README.md"));
        Pattern.compile("(?s)```java\n(.*?)```").matcher(pages).results().forEach(block -> add(source, block.group(1)));
        // Applications name the registry's type differently in the two versions of Spring Integration.
        source.append(LockRegistry.class.getTypeParameters().length == 0 ? "record Typed(LockRegistry plain) { }"
                : "record Typed(LockRegistry<?> any, ExpirableLockRegistry<DistributedLock> jdbc) { }");
        var file = Files.writeString(folder.resolve("Guide.java"), source);
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", file.toString()));
        guide = new URLClassLoader(new URL[] {folder.toUri().toURL()});
    }

    /** An indented block replaces a part of the switch-over on Boot 4. */
    private static void add(StringBuilder source, String block) {
        if (!block.startsWith(" ")) {
            source.append(block);
        } else if (LockRegistry.class.getTypeParameters().length > 0) {
            source.replace(source.lastIndexOf("@Bean"), source.indexOf("interface Attempt"), block);
        }
    }

    private AnnotationConfigApplicationContext applicationOf(String... names) {
        var application = application(properties(),
                Stream.of(names).map(name -> ClassUtils.resolveClassName(name, guide)).toArray(Class<?>[]::new));
        application.setClassLoader(guide);
        return application;
    }

    @Test
    void theExamplesTakeTheirLocks() throws Exception {
        var application = applicationOf("Jobs", "Orders", "Leader", "Shipping", "Caller", "Typed");
        application.refresh();
        assertTrue(application.getBean(Callable.class).call().toString().startsWith(lockKey("order/7@")));
        assertTrue(client.get(prefix + "job/report").isPresent());
        until(() -> client.isLocked(lockKey("importer")));
    }

    private record Version(LockProvider jobs, Lock order) { }

    @Test
    void neighboringVersionsOfTheSwitchOverExcludeEachOtherInBothDirections() throws Exception {
        var database = database();
        new JdbcTemplate(database).execute("""
                RUNSCRIPT FROM 'classpath:org/springframework/integration/jdbc/schema-h2.sql';
                CREATE TABLE shedlock(name VARCHAR(64) PRIMARY KEY, lock_until TIMESTAMP(3), locked_at TIMESTAMP(3),
                    locked_by VARCHAR(255))""");
        var old = application(Map.of());
        var between = applicationOf("SwitchOver", "Jobs", "Orders", "Shipping", "Caller");
        between.getBeanFactory().addBeanPostProcessor(new BeanPostProcessor() {
            /** Lets the test move the provider's clock. */
            @Override
            public Object postProcessAfterInitialization(Object bean, String name) {
                return bean instanceof PalisadeLockProvider ? provider(client) : bean;
            }
        });
        for (var application : List.of(old, between)) {
            application.registerBean(DataSource.class, () -> database);
            application.registerBean(DataSourceTransactionManager.class, database);
            application.registerBean(LockRepository.class, () -> new DefaultLockRepository(database));
            application.refresh();
        }
        var jdbc = new Version(new JdbcTemplateLockProvider(database),
                new JdbcLockRegistry(old.getBean(LockRepository.class)).obtain("a"));
        var both = new Version(between.getBean(LockProvider.class), between.getBean(LockRegistry.class).obtain("a"));
        var palisade = new Version(provider(client), registry().obtain("a"));

        between.getBean(Callable.class).call();
        for (var version : List.of(jdbc, palisade)) {
            assertTrue(version.jobs.lock(job("report", HOUR, HOUR)).isEmpty(), "the annotation takes both locks");
        }
        var deploys = List.of(jdbc, both, palisade, both, jdbc);
        for (int step = 1; step < deploys.size(); step++) {
            assertExcludes(deploys.get(step - 1), deploys.get(step));
        }
        var type = JdbcLockRegistry.class.getMethod("obtain", Object.class).getReturnType();
        if (type != Lock.class) {
            type.getMethod("lock", Duration.class).invoke(both.order, HOUR);
            assertFalse(isFree(jdbc.order) || isFree(palisade.order));
            both.order.unlock();
            type.getMethod("tryLock", Duration.class, Duration.class).invoke(both.order, HOUR, Duration.ofSeconds(1));
            until(() -> isFree(jdbc.order) && isFree(palisade.order));
        }
    }

    private static void assertExcludes(Version holder, Version other) throws Exception {
        var run = holder.jobs.lock(job()).orElseThrow();
        assertTrue(other.jobs.lock(job()).isEmpty());
        run = run.extend(HOUR.multipliedBy(3), HOUR.multipliedBy(2)).orElseThrow();
        pass(HOUR);
        assertTrue(other.jobs.lock(job()).isEmpty());
        run.unlock();
        assertTrue(other.jobs.lock(job()).isEmpty());
        pass(HOUR);
        other.jobs.lock(job()).orElseThrow().unlock();

        holder.order.lock();
        assertFalse(isFree(other.order));
        holder.order.unlock();
        assertTrue(isFree(other.order));
    }
}
