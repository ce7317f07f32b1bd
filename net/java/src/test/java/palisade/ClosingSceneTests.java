package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.lossOf;
import static palisade.Suite.until;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import palisade.Suite.Aside;

/**
 * What a close records for each kind of job beside each kind of other work. A record is right if the slot is done
 * exactly if all steps ran, and no attempt is used.
 */
final class ClosingSceneTests {
    private static final LockOptions ADVISORY = LockOptions.advisory();

    private enum Kind { BLIND, OWN_SIGNAL, FOLLOWS_OTHER, SKIPS_ERRORS, LONG }

    private enum Other { LEADER, BLOCK, WATCH, WAITER, WORKER }

    private enum Outcome { RIGHT, RAN_TWICE, FALSELY_DONE, USED_AN_ATTEMPT }

    /** The job of a scene without a grace takes its steps after the signal, so it must not be done. */
    private record Scene(Kind job, Other other, boolean isJobOlder, boolean hasGrace) { }

    /** One performance of a scene. */
    private static final class Play {
        private final Scene scene;
        private final Client rival;
        private final Client service;
        private final String key = Suite.prefix();
        private final CompletableFuture<Void> otherBegan = new CompletableFuture<>();
        private final CompletableFuture<Void> jobBegan = new CompletableFuture<>();
        private final CompletableFuture<Void> closeBegan = new CompletableFuture<>();
        private Aside<?> other;
        private boolean hasRunAllSteps;

        Play(Scene scene, Client rival) {
            this.scene = scene;
            this.rival = rival;
            service = Client.builder().ttl(Duration.ofHours(1)).closeGrace(Duration.ofHours(scene.hasGrace ? 1 : 0))
                    .logger(new Log()).build();
            service.hub.run(() -> service.hub.closing.listen(() -> closeBegan.complete(null)));
        }

        Outcome outcome() throws Exception {
            var job = Job.of(key, "v1");
            try (var busy = rival.lock(key + "busy", ADVISORY)) {
                if (!scene.isJobOlder) {
                    startOther(busy.key());
                }
                var running = new Aside<>(() -> survives(() -> service.once(job, this::steps)));
                jobBegan.get();
                if (scene.isJobOlder) {
                    startOther(busy.key());
                }
                var close = new Aside<>(() -> survives(() -> service.closing.close(60 * Clock.MINUTE)));
                running.get();
                // The other work may be waiting for the signal, so the grace must not last its hour.
                service.hub.run(() -> service.hub.stopping.set(Failure.CLOSED));
                other.get();
                close.get();
                boolean runsAgain = rival.once(job.tries(1), run -> { });
                return runsAgain != hasRunAllSteps ? Outcome.RIGHT
                        : runsAgain ? Outcome.RAN_TWICE : Outcome.FALSELY_DONE;
            } catch (GivenUpException e) {
                return Outcome.USED_AN_ATTEMPT;
            }
        }

        private void startOther(String busy) throws Exception {
            other = new Aside<>(() -> survives(() -> runOther(scene.other == Other.WAITER ? busy : key + "other")));
            if (scene.other == Other.WAITER) {
                until(() -> rival.describe(busy).waiting() == 1);
            } else {
                otherBegan.get();
            }
        }

        private void runOther(String name) throws Exception {
            switch (scene.other) {
                case LEADER -> service.lead(name, "me", this::hold).await();
                case WATCH -> {
                    var feed = service.follow(name);
                    feed.next();
                    otherBegan.complete(null);
                    feed.next();
                }
                default -> {
                    while (true) {
                        service.withLock(name, ADVISORY, this::hold);
                    }
                }
            }
        }

        private Void hold(Hold hold) throws Exception {
            otherBegan.complete(null);
            if (scene.other != Other.WORKER) {
                lossOf(hold);
            }
            return closeBegan.get();
        }

        private void steps(Run run) throws Exception {
            jobBegan.complete(null);
            closeBegan.get();
            if (!scene.hasGrace) {
                other.get();
            }
            Suite.Action lock = () -> service.withLock(key + "item", ADVISORY, held -> true);
            boolean isWhole = true;
            for (int step = 0; step < 4; step++) {
                rival.describe(key); // A round trip lets the other work react to the close.
                isWhole &= switch (scene.job) {
                    case BLIND -> scene.hasGrace;
                    case OWN_SIGNAL -> !run.shouldStop();
                    case FOLLOWS_OTHER -> !other.isDone();
                    case SKIPS_ERRORS -> survives(lock);
                    case LONG -> service.withLock(key + "item", ADVISORY, held -> true);
                };
            }
            hasRunAllSteps = isWhole;
        }
    }

    /** Returns false if a close has made the call fail. */
    private static boolean survives(Suite.Action call) throws Exception {
        try {
            call.run();
            return true;
        } catch (IllegalStateException | LostException e) {
            return false;
        }
    }

    private static void checkAllScenes(boolean hasGrace) throws Exception {
        try (var rival = Suite.client()) {
            var plays = new LinkedHashMap<Scene, Aside<Outcome>>();
            for (var job : Kind.values()) {
                for (var other : Other.values()) {
                    for (boolean isJobOlder : List.of(false, true)) {
                        var scene = new Scene(job, other, isJobOlder, hasGrace);
                        plays.put(scene, new Aside<>(new Play(scene, rival)::outcome));
                    }
                }
            }
            var wrong = new ArrayList<String>();
            for (var play : plays.entrySet()) {
                if (play.getValue().get() != Outcome.RIGHT) {
                    wrong.add(play.getKey() + ": " + play.getValue().get());
                }
            }
            equal(wrong, List.of());
        }
    }

    void everyJobThatEndsInTheGraceIsWholeAndDone() throws Exception {
        checkAllScenes(true);
    }

    void everyJobThatEndsAfterTheSignalRunsAgainWithAllItsAttempts() throws Exception {
        checkAllScenes(false);
    }
}
