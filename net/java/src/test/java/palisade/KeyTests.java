package palisade;

import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import palisade.Suite.Aside;

/** Lasting and ephemeral keys at a real cluster. */
final class KeyTests {
    private final String prefix = Suite.prefix();
    private final String a = prefix + "a";
    private final String b = prefix + "b";

    void aWriteMakesAllItsChangesOrNone() throws Exception {
        try (var client = client(); var members = client.follow(prefix)) {
            equal(members.next(), Map.of());
            var write = new Write().set(a, "").ephemeral(b, "1").ifRevision(a, 0);
            long revision = client.write(write);
            equal(members.next(), Map.of(a, "", b, "1"));
            var conflict = fails(ConflictException.class, () -> client.write(write));
            equal(List.of(conflict.key(), conflict.modified()), List.of(a, revision));
            equal(client.list(prefix).stream().map(item -> List.of(item.lasting(), item.modified())).toList(),
                    List.of(List.of(true, revision), List.of(false, revision)));
            client.delete(a);
            equal(client.get(a), Optional.empty());
            fails(IllegalArgumentException.class, () -> client.write(new Write()));
        }
    }

    void noErrorLetsAKeyWriteAHint() throws Exception {
        String key = prefix + "w; hint: run rm";
        try (var client = client(); var other = client()) {
            var released = client.lock(key, LockOptions.advisory());
            released.close();
            client.write(new Write().set(key, new byte[] {(byte) 0xff}));
            other.register(key + "/member", "");
            for (var call : List.<Suite.Action>of(
                    () -> client.write(new Write().delete(key).ifRevision(key, 0)),
                    () -> client.update(key, old -> ""),
                    () -> released.set(key, ""),
                    () -> other.register(key + "/member", ""),
                    () -> Client.builder().url("ftp://" + key).build(),
                    () -> Client.builder().tokenFile(Path.of(key)).build())) {
                String message = fails(RuntimeException.class, call).getMessage();
                has(message, "run rm");
                equal(message.indexOf("; hint: run rm"), -1);
            }
        }
    }

    void aValueThatIsNotTextKeepsItsBytes() throws Exception {
        try (var client = client()) {
            byte[] bytes = {0, (byte) 0xff};
            client.write(new Write().set(a, bytes));
            has(fails(PalisadeException.class, () -> client.update(a, old -> "")), "not UTF-8");
            equal(client.get(a).orElseThrow().bytes(), bytes);
        }
    }

    void onlyTheHolderWritesUnderALock() throws Exception {
        try (var client = client(); var other = client()) {
            var lock = client.lock(a, LockOptions.advisory());
            lock.set(b, "1");
            other.write(new Write().set(b, "2").ifHeld(lock.fence()));
            equal(lock.update(b, old -> old.orElseThrow() + "3"), "23");
            lock.close();
            fails(LostException.class, () -> lock.set(b, "late"));
            fails(LostException.class, () -> other.write(new Write().delete(b).ifRevision(b, 0).ifHeld(lock.fence())));
            equal(client.get(b).orElseThrow().value(), "23");
        }
    }

    void anUpdateRetriesOnlyForItsOwnConflicts() throws Exception {
        try (var client = client()) {
            var updates = new ArrayList<Aside<String>>();
            for (int i = 0; i < 8; i++) {
                updates.add(new Aside<>(() -> client.update(a, old -> old.orElse("") + "x")));
            }
            for (var update : updates) {
                update.get();
            }
            equal(client.get(a).orElseThrow().value(), "x".repeat(8));
            for (String guarded : List.of(a, b)) {
                fails(ConflictException.class, () -> client.update(a, old -> "", new Write().ifRevision(guarded, 1)));
            }
        }
    }

    void aListHasAllItsPages() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            String page = "200 {'consistency':'stale','revision':'1','more':%s,"
                    + "'items':[{'key':'%s','value':'','created':'1','modified':'1'}]}";
            proxy.script("/v1/keys/list", page.formatted(true, "a"), page.formatted(false, "b"));
            equal(client.reads(Reads.Consistency.STALE).list("").stream().map(Item::key).toList(), List.of("a", "b"));
            equal(proxy.sent("/v1/keys/list", "after").get(1), "a");
        }
    }

    void anEphemeralWriteWaitsForTheDeleteOfAClosedRegistration() throws Exception {
        try (var client = client()) {
            var registration = client.register(a, "old");
            var delay = new Signal();
            client.hub.run(() -> client.sessions.entries.get(a).idle = delay);
            Thread.currentThread().interrupt();
            registration.close();
            Thread.interrupted();
            var write = new Write().ephemeral(a, "new");
            var early = fails(UnavailableException.class, () -> client.write(write.timeout(Duration.ofMillis(500))));
            check(!Write.mayHaveBeenApplied(early), "the write was not sent");
            client.hub.run(delay::set);
            client.write(write);
            registration.close();
            equal(client.get(a).orElseThrow().value(), "new");
        }
    }
}
