package palisade.test;

import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.ZoneId;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.function.Function;
import palisade.BusyException;
import palisade.Candidate;
import palisade.Client;
import palisade.ConflictException;
import palisade.DriverJson;
import palisade.Event;
import palisade.Feed;
import palisade.Grant;
import palisade.Hold;
import palisade.Item;
import palisade.Job;
import palisade.Leader;
import palisade.Leadership;
import palisade.Lock;
import palisade.LockOptions;
import palisade.LostException;
import palisade.RefusedException;
import palisade.UnavailableException;
import palisade.Write;

/**
 * Lets the conformance suite steer a client: it runs one JSON command for each line of its input, all at the same time,
 * and answers each with one line.
 */
public final class Driver {
    private static final List<String> NAMING = List.of("lock", "lock_all", "nest", "elect", "put", "follow",
            "lead", "observe", "watch", "wrap", "job");
    private static final List<String> WRITING = List.of("write", "increment", "set_note", "proclaim", "put");

    private final PrintStream output =
            new PrintStream(new FileOutputStream(FileDescriptor.out), false, StandardCharsets.UTF_8);
    private final Map<String, Thing> things = new HashMap<>();
    private final Map<String, ExecutorService> callers = new HashMap<>();
    private Client client;

    private Driver() {
    }

    public static void main(String[] arguments) throws Exception {
        var driver = new Driver();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            driver.start(new Command(DriverJson.parse(line)));
        }
        if (driver.client != null) {
            driver.things.values().forEach(Driver::release);
            driver.client.close();
        }
    }

    /** An ordinary program releases its locks before it closes its client. */
    private static void release(Thing thing) {
        var made = thing.made.exceptionally(e -> null).getNow(null);
        try {
            if (made instanceof Hold && made instanceof AutoCloseable handle) {
                handle.close();
            }
        } catch (Exception e) {
            System.err.println(e);
        }
    }

    static Thread daemon(Runnable work) {
        var thread = new Thread(work);
        thread.setDaemon(true);
        return thread;
    }

    /** Binds names and starts commands in the order of the lines. */
    private void start(Command command) throws InterruptedException {
        String op = command.text("op");
        if (NAMING.contains(op)) {
            things.put(command.text("name"), new Thing());
        }
        var thing = things.get(command.text(op.equals("write") ? "if_held" : "name"));
        if (op.equals("client")) {
            answer(command, null);
            return;
        }
        var started = new CountDownLatch(1);
        var task = new FutureTask<>(() -> {
            started.countDown();
            answer(command, thing);
        }, null);
        if (NAMING.contains(op)) {
            thing.task = task;
        }
        if (command.has("caller")) {
            callers.computeIfAbsent(command.text("caller"), name -> Executors.newSingleThreadExecutor(Driver::daemon))
                    .execute(task);
        } else {
            daemon(task).start();
        }
        started.await();
    }

    private void answer(Command command, Thing thing) {
        Map<String, Object> line;
        try {
            line = run(command, thing);
        } catch (Exception e) {
            line = result("error", kind(e), "message", e.toString(),
                    "unknown", WRITING.contains(command.text("op")) && Write.mayHaveBeenApplied(e));
            if (NAMING.contains(command.text("op"))) {
                thing.made.completeExceptionally(e);
            }
        }
        line.put("id", command.fields().get("id"));
        output.print(DriverJson.write(line) + "\n");
    }

    private static Map<String, Object> result(Object... pairs) {
        var result = new HashMap<String, Object>();
        for (int i = 0; i < pairs.length; i += 2) {
            result.put((String) pairs[i], pairs[i + 1]);
        }
        return result;
    }

    private static String kind(Throwable e) {
        if (e instanceof ExecutionException) {
            return kind(e.getCause());
        } else if (e instanceof RefusedException refused) {
            return List.of("not_allowed", "unauthenticated").contains(refused.code()) ? refused.code() : "other";
        }
        return Map.<Class<?>, String>of(BusyException.class, "busy", LostException.class, "lost",
                InterruptedException.class, "cancelled", UnavailableException.class, "unavailable",
                ConflictException.class, "conflict").getOrDefault(e.getClass(), "other");
    }

    /** Runs a command that has a result. */
    private Map<String, Object> run(Command command, Thing thing) throws Exception {
        String key = command.text("key");
        return switch (command.text("op")) {
            case "lock" -> {
                var lock = client.lock(key, options(command));
                if (command.has("on_lost")) {
                    lock.onLost(loss -> onLost(thing, command.text("on_lost")));
                }
                var result = granted(thing, lock);
                lock.place().ifPresent(place -> result.put("place", place));
                yield result;
            }
            case "lock_all" -> {
                var locks = client.lockAll(command.list("keys"), options(command));
                thing.made.complete(locks);
                var fences = new HashMap<String, String>();
                locks.grants().forEach(grant -> fences.put(grant.key(), grant.fence()));
                yield result("fences", fences);
            }
            case "elect" -> granted(thing, client.campaign(key, command.text("value"), null, command.maxHold()));
            case "valid" -> {
                var left = thing.as(Hold.class).remaining();
                yield result("valid", !left.isZero(), "remaining_ms", left.toMillis());
            }
            case "leader" -> result("value", client.leader(key).map(Leader::value).orElse(null));
            case "get", "item" -> {
                var item = client.get(key);
                yield result("value", item.map(Item::value).orElse(null),
                        "modified", Long.toUnsignedString(item.map(Item::modified).orElse(0L)),
                        "lasting", item.map(Item::lasting).orElse(false));
            }
            case "is_locked" -> result("locked", client.isLocked(key));
            case "write" -> result("revision", Long.toUnsignedString(client.write(write(command, thing))));
            case "increment" -> {
                String value = null;
                for (int i = 0; i < command.number("times"); i++) {
                    value = client.update(key, old -> String.valueOf(Long.parseLong(old.orElse("0")) + 1));
                }
                yield result("value", value);
            }
            case "once" -> result("ran", once(command));
            case "led" -> result("fence", last(thing.await(terms -> terms.size() >= command.number("times"))));
            case "fence" -> result("fence", thing.as(Grant.class).checkedFence());
            case "grant" -> result("result", grant(thing.as(Lock.class)));
            case "contend" -> contend(command);
            case "read" -> result("result", Records.of(query(command.text("what"), key)));
            case "views" -> result("views", thing.await(views -> true));
            case "events" -> result("events", Records.of(withKeys(thing.await(
                    all -> !((Event) last(all)).cursor().isEmpty()
                            && withKeys(all).size() >= command.number("count")))));
            default -> {
                perform(command, thing, key, command.text("value"));
                yield result();
            }
        };
    }

    /** Runs a command that has no result. */
    private void perform(Command command, Thing thing, String key, String value) throws Exception {
        switch (command.text("op")) {
            case "client" -> client = connect(command);
            case "nest" -> nest(command.list("keys"), options(command), command.flag("detach"));
            case "put" -> thing.made.complete(client.register(key, value));
            case "release" -> thing.as(AutoCloseable.class).close();
            case "set_note" -> thing.as(Grant.class).setNote(value);
            case "proclaim" -> thing.as(Leadership.class).proclaim(value);
            case "await_lost" -> {
                var lost = new CountDownLatch(1);
                thing.as(Hold.class).onLost(loss -> lost.countDown());
                lost.await();
            }
            case "cancel" -> {
                if (thing.caller != null) {
                    thing.caller.interrupt();
                    return;
                }
                thing.task.cancel(true);
                if (thing.made.exceptionally(e -> null).get() instanceof Candidate candidate) {
                    candidate.close();
                }
            }
            case "follow" -> read(thing, client.follow(command.text("prefix")), members -> members);
            case "members" -> thing.await(feed -> last(feed).equals(command.map("equal")));
            case "observe" -> read(thing, client.observe(key), leader -> leader.map(Leader::value));
            case "observed" -> thing.await(feed -> last(feed).equals(Optional.ofNullable(value)));
            case "lead" -> new Steered(client, command, thing).lead();
            case "wrap" -> new Steered(client, command, thing).wrap(options(command));
            case "job" -> new Steered(client, command, thing).job();
            case "told" -> thing.told.get();
            case "finish" -> thing.orders.add(command.text("how"));
            case "ended" -> thing.ended.get();
            case "watch" -> read(thing, client.watch(command.text("prefix"),
                    Objects.requireNonNullElse(command.text("cursor"), "")), event -> event);
            case "close" -> client.close();
            default -> throw new IllegalArgumentException("there is no op " + command.text("op"));
        }
    }

    private static Client connect(Command command) {
        var builder = Client.builder().ttl(command.millis("ttl_ms")).owner(command.text("owner"))
                .tied(command.flag("tied")).clusterId(command.text("cluster_id"));
        return (command.has("close_grace_ms") ? builder.closeGrace(command.millis("close_grace_ms")) : builder).build();
    }

    private Void nest(List<String> keys, LockOptions options, boolean detach) throws InterruptedException {
        if (keys.isEmpty()) {
            Thread.sleep(Long.MAX_VALUE);
        }
        var rest = keys.subList(1, keys.size());
        return client.withLock(keys.get(0), options, lock -> {
            if (detach) {
                var beside = new Thread(new FutureTask<>(() -> nest(rest, options, false)));
                beside.setDaemon(true);
                beside.start();
            }
            return nest(detach ? List.of() : rest, options, false);
        });
    }

    private static LockOptions options(Command command) {
        var options = LockOptions.resourceOf(key -> command.has("resource") ? command.text("resource")
                : "test://" + key);
        boolean isReentrant = command.has("reentrant") ? command.flag("reentrant") : command.has("caller");
        options = isReentrant ? options.reentrant() : options;
        options = command.flag("shared") ? options.shared() : options;
        options = command.flag("quarantine") ? options.quarantine() : options;
        options = command.has("of") ? options.poolOf(command.number("of")) : options;
        options = command.has("max_hold_ms") ? options.maxHold(command.millis("max_hold_ms")) : options;
        return command.has("timeout_ms") ? options.timeout(command.millis("timeout_ms")) : options;
    }

    private static Map<String, Object> granted(Thing thing, Grant grant) {
        thing.made.complete(grant);
        return result("fence", grant.fence(), "epoch", Long.toUnsignedString(grant.epoch()),
                "note", grant.note().orElse(null), "place", null);
    }

    private static Write write(Command command, Thing held) throws Exception {
        var write = new Write();
        for (var entry : command.map("set").entrySet()) {
            write = write.set((String) entry.getKey(), (String) entry.getValue());
        }
        for (String key : command.list("delete")) {
            write = write.delete(key);
        }
        for (var entry : command.map("if_revision").entrySet()) {
            write = write.ifRevision((String) entry.getKey(), Long.parseUnsignedLong((String) entry.getValue()));
        }
        write = command.has("if_fence") ? write.ifHeld(command.text("if_fence")) : write;
        return held != null ? write.ifHeld(held.as(Grant.class)) : write;
    }

    private boolean once(Command command) throws Exception {
        var job = command.has("slot") ? Job.of(command.text("key"), command.text("slot"))
                : Job.scheduled(command.text("key"), command.text("schedule"), ZoneId.of(command.text("zone")));
        job = command.has("tries") ? job.tries(command.number("tries")) : job;
        var failure = command.flag("stop") ? new InterruptedException() : new Exception("the body fails");
        try {
            return client.once(job.retryAfter(command.millis("retry_after_ms")), run -> {
                if (command.flag("stop") || command.flag("fail")) {
                    throw failure;
                }
            });
        } catch (Exception e) {
            if (e != failure || e.getSuppressed().length > 0) {
                throw e;
            }
            return true;
        }
    }

    private static <T> void read(Thing thing, Feed<T> feed, Function<T, Object> shown) {
        thing.made.complete(feed);
        daemon(() -> {
            try {
                while (true) {
                    thing.show(shown.apply(feed.next()));
                }
            } catch (InterruptedException | RuntimeException e) {
                thing.fail(e);
            }
        }).start();
    }

    private static Object last(List<Object> shown) {
        return shown.get(shown.size() - 1);
    }

    private static List<Object> withKeys(List<Object> events) {
        return events.stream().filter(event -> !((Event) event).key().isEmpty()).toList();
    }

    private static void onLost(Thing thing, String how) {
        thing.told.complete(null);
        if (how.equals("fail")) {
            throw new IllegalStateException("the callback fails");
        } else if (how.equals("block")) {
            new Semaphore(0).acquireUninterruptibly();
        }
    }

    private static Map<String, Object> grant(Lock lock) {
        String key = lock.key() + (lock.place().isPresent() ? "#" + lock.place().getAsInt() : "");
        var fields = result("fence", lock.fence(), "key", key, "epoch", lock.epoch(), "barrier", lock.barrier(),
                "signature", lock.signature(), "place", lock.place(), "of", lock.differentPoolSize(),
                "note", lock.noteDetails(), "conflict", lock.conflict(), "cluster", lock.cluster());
        fields.replaceAll((name, value) -> Records.of(value));
        return fields;
    }

    private Object query(String what, String key) throws InterruptedException {
        return switch (what) {
            case "item" -> client.get(key);
            case "list" -> client.list(key);
            case "leader" -> client.leader(key);
            case "describe" -> client.describe(key);
            case "note" -> client.noteDetails(key);
            case "runs" -> client.runs(key);
            default -> throw new IllegalArgumentException("there is no read " + what);
        };
    }

    private Map<String, Object> contend(Command command) throws Exception {
        var counts = new ConcurrentHashMap<>(Map.of("granted", 0, "busy", 0, "unavailable", 0));
        Callable<Void> caller = () -> {
            for (int i = 0; i < command.number("calls"); i++) {
                try {
                    client.lock(command.text("key"), options(command)).close();
                    counts.merge("granted", 1, Integer::sum);
                } catch (BusyException | UnavailableException e) {
                    counts.merge(kind(e), 1, Integer::sum);
                }
            }
            return null;
        };
        var pool = Executors.newCachedThreadPool(Driver::daemon);
        for (var done : pool.invokeAll(Collections.nCopies(command.number("callers"), caller))) {
            done.get();
        }
        return new HashMap<>(counts);
    }
}
