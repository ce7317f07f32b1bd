package palisade;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Runs every method of the test classes that is not private, and has the assertions. */
public final class Suite {
    /** Only a test that hangs takes this long. */
    private static final int PATIENCE_SECONDS = 600;
    private static final long SEED = Long.parseLong(System.getenv().getOrDefault("TEST_SEED", "1"));

    interface Action {
        void run() throws Exception;
    }

    static final class Skipped extends RuntimeException {
        private static final long serialVersionUID = 1;

        Skipped(String what) {
            super(what);
        }
    }

    /** Work in another thread. */
    static final class Aside<T> extends FutureTask<T> {
        final Thread thread = Hub.daemon("test", this);

        Aside(Callable<T> work) {
            super(work);
            thread.start();
        }

        <E extends Throwable> E fails(Class<E> type) {
            return type.cast(Suite.fails(ExecutionException.class, this::get).getCause());
        }
    }

    private Suite() {
    }

    public static boolean run(String filter) throws InterruptedException {
        int failed = 0;
        for (var tests : List.of(ParserTests.class, SettingsTests.class, FaultTests.class, LockTests.class,
                ReentryTests.class, WorkTests.class, RuntimeTests.class, KeyTests.class, TlsTests.class,
                RecordTests.class, ClosingTests.class, ClosingSceneTests.class, FixtureTests.class, CheckTests.class,
                JobTests.class, TakeoverTests.class, GateTests.class, ViewTests.class, RegistrationTests.class,
                ShareTests.class, FutureTests.class, FirewallTests.class, TracingTests.class, ManualTests.class)) {
            var methods = tests.getDeclaredMethods();
            Arrays.sort(methods, Comparator.comparing(Method::getName));
            for (var method : methods) {
                String name = tests.getSimpleName() + "." + method.getName();
                if (!Modifier.isPrivate(method.getModifiers()) && !method.isSynthetic() && name.contains(filter)) {
                    failed += passes(name, method) ? 0 : 1;
                }
            }
        }
        System.out.println(failed + " failed, with TEST_SEED=" + SEED);
        return failed == 0;
    }

    private static boolean passes(String name, Method test) throws InterruptedException {
        var running = new Aside<>(() -> test.invoke(test.getDeclaringClass().getDeclaredConstructor().newInstance()));
        Throwable failure;
        try {
            running.get(PATIENCE_SECONDS, TimeUnit.SECONDS);
            System.out.println("ok " + name);
            return true;
        } catch (ExecutionException e) {
            failure = e.getCause().getCause();
        } catch (TimeoutException e) {
            failure = e;
            failure.setStackTrace(running.thread.getStackTrace());
        }
        if (failure instanceof Skipped) {
            System.out.println("SKIPPED: " + name + " needs " + failure.getMessage());
            return true;
        }
        System.out.println("FAILED " + name);
        failure.printStackTrace(System.out);
        return false;
    }

    static Random random() {
        return new Random(SEED);
    }

    static void need(String variable) {
        if (System.getenv(variable) == null) {
            throw new Skipped(variable);
        }
    }

    /** A client of the cluster in the environment. */
    static Client client() {
        need("PALISADE_URL");
        return Client.builder().owner("test").build();
    }

    /** A new prefix whose keys are in one shard. */
    static String prefix() {
        return "{" + UUID.randomUUID() + "}/";
    }

    /** Ends the session of a grant as a lease that runs out does, and frees its keys without the wait. */
    static void lose(Grant grant) {
        grant.hub.run(() -> {
            grant.claim.session.end(Failure.lost("the test has ended the session"));
            grant.claim.session.close(Clock.MINUTE);
        });
    }

    /** Sends a request for which the client has no method. */
    static void post(Client client, String path, Object... members) throws InterruptedException {
        var call = new Call(path, Json.members(members));
        client.hub.perform(() -> client.proxies.ask(call, null, client.hub.closed, client.proxies.limit()));
    }

    static LostException lossOf(Hold hold) throws Exception {
        var loss = new CompletableFuture<LostException>();
        hold.onLost(loss::complete);
        return loss.get();
    }

    /** Runs a class in a JVM of its own, which must succeed. */
    static String launch(Class<?> main, String... options) throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        var line = new ArrayList<>(List.of(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
        line.addAll(List.of(options));
        line.addAll(List.of("-cp", System.getProperty("java.class.path"), main.getName()));
        var process = new ProcessBuilder(line).redirectErrorStream(true).start();
        try {
            byte[] bytes = new Aside<>(process.getInputStream()::readAllBytes)
                    .get(PATIENCE_SECONDS / 2, TimeUnit.SECONDS);
            String output = new String(bytes, StandardCharsets.UTF_8);
            check(process.waitFor() == 0, output);
            return output;
        } finally {
            process.destroyForcibly();
        }
    }

    static void check(boolean condition, String what) {
        if (!condition) {
            throw new AssertionError(what);
        }
    }

    static void equal(Object actual, Object expected) {
        check(Objects.deepEquals(actual, expected), "expected " + expected + ", got " + actual);
    }

    static void has(Object text, String part) {
        check(String.valueOf(text).contains(part), "`" + part + "` is not in: " + text);
    }

    static <E extends Throwable> E fails(Class<E> type, Action action) {
        try {
            action.run();
        } catch (Exception e) {
            if (type.isInstance(e)) {
                return type.cast(e);
            }
            throw new AssertionError("expected " + type.getSimpleName(), e);
        }
        throw new AssertionError("expected " + type.getSimpleName());
    }

    static void until(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(10);
        }
    }
}
