package palisade;

import static palisade.FakeProxy.problem;
import static palisade.Suite.check;
import static palisade.Suite.equal;
import static palisade.Suite.fails;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.time.Duration;
import java.time.ZoneOffset;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Answers that a sound cluster does not give on demand. */
final class FaultTests {
    private static final String WRITTEN = "200 {'revision':'58'}";
    private static final String LISTED = "200 event: listing\ndata: {}\n\nevent: listed\nid: %s\ndata: {}\n\n";

    private static String finished(String outcome) {
        return problem(409, "ticket_finished", ",'ticket':1,'outcome':'" + outcome + "'");
    }

    private static String put(String key, String id) {
        return "event: change\n" + (id.isEmpty() ? "" : "id: " + id + "\n")
                + "data: {'space':'lasting','what':'put','key':'" + key + "','value':'v'}\n\n";
    }

    /** Ends the lease in the client only, as an outage does. */
    private static void lapse(Grant grant) {
        grant.hub.run(() -> grant.claim.session.end(Failure.LAPSED));
    }

    void aWaitWithoutATimeoutWarnsOfALastingOutage() throws Exception {
        var log = new Log();
        try (var proxy = new FakeProxy(); var client = proxy.builder().logger(log).ttl(Duration.ofHours(1)).build()) {
            proxy.script("/v1/locks/acquire", problem(503, "unavailable", ""));
            proxy.script(Request.RENEW, problem(503, "unavailable", ""));
            new Suite.Aside<>(() -> client.lock("k", LockOptions.advisory()));
            log.await("cannot reach the cluster");
        }
    }

    void aClaimGetsTheRefusalThatHasFinishedItsTicket() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script(Request.ACQUIRE, problem(400, "bad_request", ""), finished("refused"),
                    problem(403, "not_allowed", ""));
            equal(fails(RefusedException.class, () -> client.lock("k", LockOptions.advisory())).code(), "bad_request");
        }
    }

    void eachRequestForASlotGoesAloneAndNamesItsJob() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script("/v1/jobs/slot", "200 {'slot':'s'}").script(Request.ONCE, problem(400, "bad_request", ""));
            client.hub.call(() -> client.sessions.shardOf("nightly", client.proxies.limit()));
            var runs = new TreeMap<String, Suite.Aside<?>>();
            var keys = List.of("nightly", "a/\u00e9 +%\r\n", "k".repeat(512), "", "\ud800", "\u00e9".repeat(257));
            for (String key : keys) {
                var job = Job.scheduled(key, "@daily", ZoneOffset.UTC);
                runs.put(key, new Suite.Aside<>(() -> client.once(job, run -> { })));
            }
            runs.remove("\ud800").fails(IllegalArgumentException.class);
            runs.values().forEach(run -> run.fails(RefusedException.class));
            equal(proxy.jobs.stream().sorted().toList(), List.of("/v1/jobs/slot a%2F%C3%A9%20%2B%25%0D%0A",
                    "/v1/jobs/slot " + "k".repeat(512), "/v1/jobs/slot nightly"));
            equal(proxy.sent("/v1/jobs/slot", "zone").size(), 6);
        }
    }

    void aWaitThatAnOldProxyRejectsFailsItsCallers() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script("/v1/locks/acquire", "202 {'state':'queued','ticket':1,"
                    + "'holder':{'session_id':'0-2','epoch':'1'}}");
            proxy.script(Request.WAIT, problem(400, "bad_request", ",'field':'tickets'"));
            has(fails(RefusedException.class, () -> client.lock("k", LockOptions.advisory())), "upgrade the proxy");
            until(() -> !proxy.sent(Request.RELEASE, "ticket").isEmpty());
        }
    }

    void theCauseDecidesWhetherTheSessionIsFull() throws Exception {
        for (String cause : List.of("keys_per_session", "claims", "")) {
            String fields = ",'limit':1000" + (cause.isEmpty() ? "" : ",'cause':'" + cause + "'");
            try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
                proxy.script("/v1/locks/acquire", problem(409, "limit_reached", fields));
                var refused = fails(RefusedException.class, () -> client.lock("k", LockOptions.advisory()));
                equal(cause, refused.causeCode());
                equal(cause.equals("keys_per_session"), refused.getMessage().contains("additional client"));
            }
        }
    }

    void aReleaseOutlastsTheLease() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script("/v1/locks/acquire", FakeProxy.GRANTED);
            proxy.script(Request.RELEASE, problem(503, "unavailable", ""));
            var lock = client.lock("k", LockOptions.advisory());
            var closing = CompletableFuture.runAsync(lock::close);
            until(() -> !proxy.sent(Request.RELEASE, "ticket").isEmpty());
            lapse(lock);
            closing.get();
            int before = proxy.sent(Request.RELEASE, "ticket").size();
            until(() -> proxy.sent(Request.RELEASE, "ticket").size() > before + 1);
        }
    }

    void aLapsedSessionKeepsOnlyOpenAndQuarantinedLocks() throws Exception {
        Suite.need("PALISADE_URL");
        String prefix = Suite.prefix();
        var plain = LockOptions.advisory();
        try (var client = Client.builder().ttl(Duration.ofHours(1)).build(); var rival = Suite.client()) {
            var open = client.lock(prefix + "open", plain);
            var quarantined = client.lock(prefix + "quarantined", plain.quarantine());
            var closed = client.lock(prefix + "closed", plain);
            var awaited = rival.lock(prefix + "awaited", plain);
            var waiter = new Suite.Aside<>(() -> client.lock(awaited.key(), plain));
            until(() -> rival.describe(awaited.key()).waiting() == 1);
            lapse(open);
            fails(LostException.class, quarantined::close);
            fails(LostException.class, closed::close);
            awaited.close();
            waiter.get().close();
            rival.lock(closed.key(), plain).close();
            check(rival.tryLock(open.key(), plain).isEmpty(), "its work may still be stopping");
            check(rival.tryLock(quarantined.key(), plain).isEmpty(), "the quarantine was lifted");
            Suite.lose(open);
        }
    }

    void aRunThatEndsAfterItsLeaseFreesTheJob() throws Exception {
        Suite.need("PALISADE_URL");
        var job = Job.of(Suite.prefix() + "job", "v1").tries(2);
        try (var client = Client.builder().ttl(Duration.ofHours(1)).build(); var rival = Suite.client()) {
            fails(LostException.class, () -> client.once(job, FaultTests::lapse));
            check(rival.once(job, run -> { }), "the slot can still run");
        }
    }

    void aWriteGetsANewTicketOnlyIfItHasChangedNothing() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script(Request.WRITE, "502 <html>", "200 {}", finished("refused"), WRITTEN);
            equal(client.set("k", "v"), 58L);
            equal(proxy.sent(Request.WRITE, "ticket"), List.of(1L, 1L, 1L, 2L));
        }
    }

    void aWriteThatMayHaveBeenAppliedIsNotSentAgain() throws Exception {
        for (String end : List.of(finished("unknown"), problem(410, "session_ended", ""),
                problem(403, "not_allowed", ""), problem(409, "limit_reached", ""), problem(409, "other_shard", ""))) {
            try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
                proxy.script(Request.WRITE, problem(503, "unavailable", ""), end, WRITTEN);
                has(fails(UnavailableException.class, () -> client.set("k", "v")), "may have been applied");
                equal(proxy.sent(Request.WRITE, "ticket"), List.of(1L, 1L));
            }
        }
    }

    void aNoteThatMayHaveBeenSavedSaysSo() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script("/v1/locks/acquire", FakeProxy.GRANTED);
            proxy.script("/v1/notes/set", "502 <html>", problem(410, "session_ended", ""));
            var lock = client.lock("k", LockOptions.advisory());
            for (boolean isSent : List.of(true, false)) {
                equal(Write.mayHaveBeenApplied(fails(LostException.class, () -> lock.setNote("n"))), isSent);
            }
        }
    }

    void aWriteWaitsForTheEphemeralKeyOfALostSession() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script(Request.WRITE, problem(409, "owned_by_other", ",'session_id':'0-1'"), WRITTEN);
            equal(client.write(new Write().ephemeral("k", "v")), 58L);
        }
    }

    void aPageProvesNothingAboutAWriteWhateverItsStatus() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().build()) {
            proxy.script(Request.WRITE, "404 <html>", problem(403, "not_allowed", ""));
            has(fails(UnavailableException.class, () -> client.set("k", "v")), "may have been applied");
            equal(fails(RefusedException.class, () -> client.set("k", "v")).code(), "not_allowed");
        }
    }

    void theTicketOfAnInterruptedWriteIsReleased() throws Exception {
        try (var proxy = new FakeProxy().script(Request.WRITE, "502 <html>"); var client = proxy.builder().build()) {
            var write = new Suite.Aside<>(() -> client.set("k", "v"));
            until(() -> !proxy.sent(Request.WRITE, "ticket").isEmpty());
            write.thread.interrupt();
            check(Write.mayHaveBeenApplied(write.fails(InterruptedException.class)), "the outcome is unknown");
            until(() -> proxy.sent(Request.RELEASE, "ticket").contains(1L));
            fails(UnavailableException.class, () -> client.write(new Write().delete("k").timeout(Duration.ZERO)));
        }
    }

    void aWriteWaitsUntilAnInterruptedWriteIsReleased() throws Exception {
        try (var proxy = new FakeProxy().script(Request.WRITE, "502 <html>"); var client = proxy.builder().build()) {
            proxy.script(Request.RELEASE, "502 <html>", "502 <html>", "502 <html>", "200 {'outcome':'cancelled'}");
            var write = new Suite.Aside<>(() -> client.set("k", "1"));
            until(() -> !proxy.sent(Request.WRITE, "ticket").isEmpty());
            write.thread.interrupt();
            write.fails(InterruptedException.class);
            proxy.script(Request.WRITE, WRITTEN);
            equal(client.set("k", "2"), 58L);
            check(proxy.sent(Request.RELEASE, "ticket").size() >= 4, "the write did not wait for the release");
        }
    }

    void aSessionThatOpensVeryLateIsRenewedBeforeItIsUsed() throws Exception {
        try (var proxy = new FakeProxy(); var client = proxy.builder().ttl(Duration.ofSeconds(3)).build()) {
            proxy.script("/v1/locks/acquire", FakeProxy.GRANTED).script(Request.RENEW, "502 <html>");
            // The answer takes 60 % of the TTL.
            var late = new CompletableFuture<Void>();
            proxy.onOpen = () -> late.completeOnTimeout(null, 1800, TimeUnit.MILLISECONDS).join();
            var lock = new Suite.Aside<>(() -> client.lock("k", LockOptions.advisory()));
            until(() -> proxy.sent(Request.RENEW, "session").size() >= 2);
            // On a slow machine, the client may have opened a second session by now.
            String first = "0-1." + proxy.sent(Request.OPEN, "secret").get(0);
            check(!proxy.sent("/v1/locks/acquire", "session").contains(first), "a dying session was used");
            proxy.script(Request.RENEW, "200 {'lost_tickets':[]}");
            lock.get();
        }
    }

    void aFollowerShowsNoHalfOfAWriteWhoseStreamBreaks() throws Exception {
        try (var proxy = new FakeProxy().script(Request.WATCH, LISTED.formatted("c1") + put("a", ""));
                var client = proxy.builder().build(); var members = client.follow("")) {
            equal(members.next(), Map.of());
            until(() -> proxy.sent(Request.WATCH, "cursor").contains("c1"));
            check(members.next(Duration.ZERO).orElse(new TreeMap<>()).isEmpty(), "half of a write");
            proxy.script(Request.WATCH, "200 " + put("a", "") + put("b", "c2"), problem(403, "not_allowed", ""));
            until(() -> proxy.sent(Request.WATCH, "cursor").contains("c2"));
            equal(members.next(), Map.of("a", "v", "b", "v"));
            equal(fails(RefusedException.class, members::next).code(), "not_allowed");
        }
    }

    void anotherShardsChangeCompletesNoHalfOfAWrite() throws Exception {
        try (var proxy = new FakeProxy().script(Request.WATCH, LISTED.formatted("c1") + put("a", ""),
                "200 " + put("other", "c2")); var client = proxy.builder().build(); var members = client.follow("")) {
            var first = members.next();
            equal(first.isEmpty() ? members.next() : first, Map.of("other", "v"));
        }
    }

    void aWatchListsAgainAfterARestore() throws Exception {
        String reset = problem(410, "cluster_reset", "");
        try (var proxy = new FakeProxy().script(Request.WATCH, reset, LISTED.formatted("c2"));
                var client = proxy.builder().build(); var events = client.watch("", "c1")) {
            equal(events.next().kind(), Event.Kind.LISTING);
            equal(events.next().cursor(), "c2");
        }
    }

    void aWrongPortIsAnErrorWithAdvice() throws Exception {
        try (var proxy = new FakeProxy().script("/v1/keys/shard", "404 <html>"); var client = proxy.builder().build()) {
            has(fails(UnavailableException.class, () -> client.lock("k", LockOptions.advisory())), "URL's path");
        }
    }

    void aClosedClientEndsItsCallsAndThreads() throws Exception {
        var before = new HashSet<>(Thread.getAllStackTraces().keySet());
        try (var proxy = new FakeProxy().script("/v1/locks/acquire", "502 <html>")) {
            proxy.script(Request.WATCH, "502 <html>");
            var client = proxy.builder().build();
            var feed = client.watch("");
            var waiter = new Suite.Aside<>(() -> client.lock("k", LockOptions.advisory()));
            until(() -> !proxy.sent("/v1/locks/acquire", "key").isEmpty());
            Thread.currentThread().interrupt();
            client.close();
            check(Thread.interrupted(), "the interrupt is kept");
            client.close();
            equal(proxy.sent(Request.CLOSE, "session").size(), 1);
            waiter.fails(IllegalStateException.class);
            fails(IllegalStateException.class, feed::next);
            fails(IllegalStateException.class, () -> client.get("k"));
        }
        until(() -> Thread.getAllStackTraces().keySet().stream()
                .allMatch(thread -> before.contains(thread) || !thread.getName().startsWith("palisade-")));
    }
}
