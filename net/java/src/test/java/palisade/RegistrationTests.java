package palisade;

import static palisade.FakeProxy.problem;
import static palisade.Suite.check;
import static palisade.Suite.client;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import palisade.Suite.Aside;

/** A registration outlasts its sessions, and never fights over its key. */
final class RegistrationTests {
    private static final String PUT = "/v1/keys/put";
    private static final String DONE = "200 {}";
    private static final String TAKEN = problem(409, "owned_by_other", "");

    private final String key = Suite.prefix() + "k";
    private final Log log = new Log();

    /** Its sessions never expire during a test. */
    private Client lasting() {
        Suite.need("PALISADE_URL");
        return Client.builder().ttl(Duration.ofMinutes(5)).logger(log).build();
    }

    private Client brisk() {
        Suite.need("PALISADE_URL");
        return Client.builder().ttl(Duration.ofSeconds(3)).logger(log).build();
    }

    private static FakeProxy proxy() throws Exception {
        return new FakeProxy().script(PUT, DONE).script(Request.DELETE, DONE);
    }

    private Optional<String> valueAt(Client reader) throws InterruptedException {
        return reader.get(key).map(Item::value);
    }

    private void awaitValue(Client reader, String value) throws Exception {
        until(() -> valueAt(reader).equals(Optional.of(value)));
    }

    private static Session sessionOf(Registration registration) {
        return registration.hub.get(() -> registration.client.sessions.entries.get(registration.key()).session);
    }

    /** Ends the lease as an outage does, after which the cluster still has the session. */
    private static void lapse(Registration registration) {
        registration.hub.run(() -> sessionOf(registration).end(Failure.LAPSED));
    }

    private static void renew(Registration registration) throws InterruptedException {
        registration.hub.perform(sessionOf(registration)::askForLosses);
    }

    void theFirstPutReplacesAnEphemeralKeyButNoLastingKey() throws Exception {
        try (var old = lasting(); var client = client()) {
            old.write(new Write().ephemeral(key, "old"));
            try (var entry = client.register(key, "new")) {
                equal(valueAt(old), Optional.of("new"));
                equal(fails(RefusedException.class, () -> client.register(key, "twice")).code(), "owned_by_other");
                entry.set("newer");
                equal(valueAt(old), Optional.of("newer"));
            }
            client.set(key, "lasting");
            equal(fails(RefusedException.class, () -> client.register(key, "")).code(), "class_mismatch");
            client.delete(key);
            check(client.register(key, "").isValid(), "a refused registration leaves nothing behind");
        }
    }

    void onlyTheFirstPutReplacesAndEachRegistrationHasOneNumber() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            proxy.script(PUT, problem(410, "session_ended", ",'cause':'expired'"), DONE);
            var entry = client.register("k", "1");
            entry.set("2");
            lapse(entry);
            log.await("registered again");
            client.register("other", "3");
            equal(proxy.sent(PUT, "replace"), Arrays.asList(true, true, null, null, true));
            equal(proxy.sent(PUT, "value"), List.of("1", "1", "2", "2", "3"));
            var numbers = proxy.sent(PUT, "registration");
            equal(List.of(Set.copyOf(numbers.subList(0, 4)).size(), Set.copyOf(numbers).size()), List.of(1, 2));
        }
    }

    void theKeyMovesToANewSessionWithoutAGap() throws Exception {
        try (var client = lasting(); var other = client(); var entry = client.register(key, "1")) {
            long created = other.get(key).orElseThrow().created();
            lapse(entry);
            has(log.await("as soon as possible"), key);
            log.await("registered again");
            equal(other.get(key).orElseThrow().created(), created);
            check(entry.isValid() && !entry.shouldStop(), "the work continues");
            entry.set("2");
            equal(valueAt(other), Optional.of("2"));
        }
    }

    void theKeyReturnsAfterTheClusterHasEndedItsSession() throws Exception {
        try (var client = lasting(); var other = client(); var entry = client.register(key, "1")) {
            for (int i = 0; i < 2; i++) {
                var session = sessionOf(entry);
                client.hub.perform(() -> client.proxies.limit().await(session.close(Clock.MINUTE)));
                log.await("registered again");
                equal(valueAt(other), Optional.of("1"));
            }
        }
    }

    void aReplacedKeyReturnsWithItsLatestValueOnceItIsFree() throws Exception {
        try (var client = brisk(); var other = client(); var entry = client.register(key, "1")) {
            var rival = other.register(key, "rival");
            log.await("as soon as possible");
            equal(fails(RefusedException.class, () -> entry.set("2")).code(), "owned_by_other");
            equal(valueAt(other), Optional.of("rival"));
            rival.close();
            log.await("registered again");
            equal(valueAt(other), Optional.of("2"));
            check(entry.isValid(), "the registration is not lost");
        }
    }

    void aLostTicketIsReleasedAndWarnedOfOnceAndThePutIsRetried() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().ttl(Duration.ofSeconds(3)).logger(log).build()) {
            client.register("k", "1");
            proxy.script(PUT, TAKEN, problem(409, "limit_reached", ""), problem(409, "class_mismatch", ""), DONE);
            proxy.script(Request.RENEW, "200 {'lost_tickets':[1]}");
            until(() -> log.lines.stream().anyMatch(line -> line.contains("registered again")));
            equal(log.lines.stream().filter(line -> line.contains("as soon as possible: another")).count(), 1L);
            check(proxy.sent(Request.RELEASE, "ticket").contains(1L), "the lost ticket is released");
            check(proxy.sent(Request.RENEW, "session").size() >= 3, "the attempts follow the pace of renewals");
        }
    }

    void aLostTicketThatIsNoLongerCurrentIsOnlyReleased() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            var entry = client.register("k", "1");
            entry.set("2");
            proxy.script(Request.RENEW, "200 {'lost_tickets':[1]}");
            renew(entry);
            until(() -> proxy.sent(Request.RELEASE, "ticket").contains(1L));
            entry.close();
            equal(proxy.sent(PUT, "value"), List.of("1", "2"));
            equal(List.copyOf(log.lines), List.of());
        }
    }

    void aLossThatOvertakesTheAnswerToItsPutIsNoticed() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            var entry = client.register("k", "1");
            proxy.script(PUT, problem(503, "unavailable", "")).script(Request.RENEW, "200 {'lost_tickets':[2]}");
            var update = new Aside<>(() -> {
                entry.set("2");
                return null;
            });
            until(() -> proxy.sent(PUT, "ticket").contains(2L));
            renew(entry);
            proxy.script(PUT, DONE);
            update.get();
            log.await("registered again");
            equal(proxy.sent(PUT, "ticket").getLast(), 3L);
        }
    }

    void aReportOfDeathEndsTheRegistration() throws Exception {
        try (var client = lasting(); var other = client()) {
            var entry = client.register(key, "1");
            Suite.post(other, "/v1/sessions/report-dead", "session_id", sessionOf(entry).id, "evidence", "a test");
            renew(entry);
            has(lossOf(entry), key);
            fails(LostException.class, () -> entry.set("2"));
            fails(LostException.class, entry::close);
            equal(valueAt(other), Optional.empty());
            check(client.register(key, "3").isValid(), "the program can register again");
        }
    }

    void anEvictionOrARefusedPermissionEndsTheRegistration() throws Exception {
        for (String answer : List.of(problem(410, "session_ended", ",'cause':'evicted'"),
                problem(403, "not_allowed", ""))) {
            try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
                var entry = client.register("k", "1");
                proxy.script(PUT, answer, DONE);
                lapse(entry);
                lossOf(entry);
                log.await("lost `k`");
                fails(LostException.class, entry::check);
                equal(proxy.sent(PUT, "value").size(), 2);
            }
        }
    }

    void theKeyReturnsAfterARestoreAlthoughItsSessionIsEvicted() throws Exception {
        try (var proxy = proxy()) {
            proxy.cluster = "000000000000000a";
            try (var client = proxy.builder().logger(log).build(); var entry = client.register("k", "1")) {
                proxy.cluster = "000000000000000b";
                proxy.script(Request.RENEW, problem(410, "session_ended", ",'cause':'evicted'"));
                proxy.onOpen = () -> proxy.script(Request.RENEW, "200 {'lost_tickets':[]}");
                renew(entry);
                log.await("registered again");
                check(entry.isValid(), "a restore is not an eviction");
                equal(proxy.sent(PUT, "replace"), Arrays.asList(true, null));
                equal(Set.copyOf(proxy.sent(PUT, "session")).size(), 2);
            }
        }
    }

    void aValueThatWasSetInAnOutageIsPutAfterwardUnlessItIsTooLarge() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            var entry = client.register("k", "1");
            client.proxies.routeTime = 50 * Clock.MILLISECOND;
            proxy.script(Request.OPEN, problem(503, "unavailable", ""));
            lapse(entry);
            check(Write.mayHaveBeenApplied(fails(UnavailableException.class, () -> entry.set("2"))), "it is put later");
            fails(RefusedException.class, () -> entry.set("ö".repeat(8193)));
            proxy.unscript(Request.OPEN);
            log.await("registered again");
            equal(proxy.sent(PUT, "value"), List.of("1", "2"));
        }
    }

    void anInterruptedUpdateIsFinishedInTheBackground() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            var entry = client.register("k", "1");
            proxy.script(PUT, problem(503, "unavailable", ""));
            var update = new Aside<>(() -> {
                entry.set("2");
                return null;
            });
            until(() -> proxy.sent(PUT, "ticket").contains(2L));
            update.thread.interrupt();
            update.fails(InterruptedException.class);
            proxy.script(PUT, DONE);
            until(() -> proxy.sent(PUT, "ticket").contains(3L));
            equal(proxy.sent(PUT, "value").getLast(), "2");
            equal(proxy.sent(Request.RELEASE, "ticket"), List.of(2L));
        }
    }

    void aReleaseFinishesThePutInFlightBeforeItDeletes() throws Exception {
        try (var proxy = proxy(); var client = proxy.builder().logger(log).build()) {
            var entry = client.register("k", "1");
            proxy.script(PUT, problem(503, "unavailable", "")).script(Request.RELEASE, problem(503, "unavailable", ""));
            lapse(entry);
            until(() -> proxy.sent(PUT, "value").size() > 1);
            Thread.currentThread().interrupt();
            entry.close();
            Thread.interrupted();
            until(() -> proxy.sent(Request.RELEASE, "ticket").size() > 2);
            equal(proxy.sent(Request.DELETE, "key"), List.of());
            proxy.script(PUT, DONE).script(Request.RELEASE, "200 {'outcome':'cancelled'}");
            entry.close();
            // Either session may own the key.
            until(() -> Set.copyOf(proxy.sent(Request.DELETE, "session")).size() == 2);
        }
    }

    void aReleaseOrACloseDeletesTheKeyOfALapsedSession() throws Exception {
        for (boolean closes : List.of(false, true)) {
            try (var client = lasting(); var other = client()) {
                var entry = client.register(key, "1");
                client.hub.run(() -> {
                    client.sessions.entries.get(key).idle = new Signal(); // Holds the next put back.
                    lapse(entry);
                });
                until(() -> client.hub.get(() -> !client.sessions.valid().isEmpty()));
                if (closes) {
                    client.closing.close(Clock.MINUTE);
                } else {
                    client.hub.run(() -> {
                        client.sessions.entries.get(key).idle = Signal.past();
                        entry.close();
                    });
                }
                until(() -> valueAt(other).isEmpty());
            }
        }
    }

    void aReleaseLeavesTheKeyOfAnotherInstanceAlone() throws Exception {
        try (var client = lasting(); var other = client()) {
            var entry = client.register(key, "1");
            other.register(key, "rival");
            entry.close();
            equal(valueAt(other), Optional.of("rival"));
        }
    }

    void theTicketOfARefusedDeleteIsFinished() throws Exception {
        try (var proxy = proxy().script(Request.DELETE, TAKEN); var client = proxy.builder().build()) {
            client.register("k", "1").close();
            until(() -> proxy.sent(Request.RELEASE, "ticket").equals(proxy.sent(Request.DELETE, "ticket")));
        }
    }

    void aReleasedKeyDoesNotReturn() throws Exception {
        try (var client = brisk(); var other = brisk()) {
            var released = client.register(key, "released");
            var rival = other.register(key, "rival");
            log.await("as soon as possible");
            released.close();
            // This key returns after the same pause as the released key would.
            client.register(key + "2", "kept");
            other.register(key + "2", "rival").close();
            rival.close();
            until(() -> other.get(key + "2").isPresent());
            equal(valueAt(other), Optional.empty());
            client.register(key, "again");
            awaitValue(other, "again");
        }
    }

    void aDisplacedKeyReturnsWithoutARenewal() throws Exception {
        try (var client = lasting(); var other = client(); var entry = client.register(key, "older")) {
            long leaseEnd = sessionOf(entry).peek() + Clock.now();
            for (int round = 0; round < 3; round++) {
                try (var newer = other.register(key, "newer")) {
                    if (round == 1) {
                        renew(entry); // Its put is refused now, and waits for the next renewal.
                    }
                    long revision = other.get(key).orElseThrow().modified();
                    other.lock(key + "/pause", LockOptions.advisory()).close();
                    check(newer.isValid() && other.get(key).orElseThrow().modified() == revision, "the two fight");
                }
                awaitValue(other, "older");
            }
            check(sessionOf(entry).peek() + Clock.now() < leaseEnd + Clock.MINUTE, "it has waited for a renewal");
        }
    }

    void aListingWithoutTheKeyCausesOnePut() throws Exception {
        String listing = "200 event: listing\ndata: {}\n\nevent: listed\nid: 1\ndata: {}\n\n";
        try (var proxy = proxy().script(Request.WATCH, listing, "404 <html>");
                var client = proxy.builder().logger(log).build()) {
            client.register("k", "1");
            log.await("registered again");
            until(() -> client.hub.get(() -> client.sessions.watchingEntries) == 0);
            equal(proxy.sent(PUT, "replace"), Arrays.asList(true, null));
        }
    }

    void onlySixteenRegistrationsWatch() throws Exception {
        try (var client = lasting()) {
            var entries = new ArrayList<Registration>();
            for (int i = 0; i < 17; i++) {
                entries.add(client.register(key + i, ""));
            }
            equal(client.hub.get(() -> client.sessions.watchingEntries), 16);
            entries.forEach(Registration::close);
            equal(client.hub.get(() -> client.sessions.watchingEntries), 0);
        }
    }
}
