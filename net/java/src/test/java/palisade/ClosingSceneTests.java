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
    private static final long HOUR = 60 * Clock.MINUTE;
    /** The work of one step of a long job or a worker. */
    private static final long STEP_MILLIS = 100;

    private enum Kind { BLIND, OWN_SIGNAL, FOLLOWS_OTHER, SKIPS_ERRORS, LONG }

    private enum Other { LEADER, BLOCK, WATCH, WAITER, WORKER }

    private enum Outcome { RIGHT, RAN_TWICE, FALSELY_DONE, USED_AN_ATTEMPT }

    private record Scene(Kind job, Other other, boolean isJobOlder, boolean hasOwnClient) {
        /** Whether the close ends the other work while the job is running. */
        boolean stopsOther() {
            return !hasOwnClient && other != Other.WAITER && other != Other.WORKER;
        }

        /**
         * The client assumes that a job depends on the blocks and feeds that began after it, and on no other work. Only
         * a job for which that assumption is false may get a wrong record.
         */
        boolean allows(Outcome outcome) {
            boolean mayBeNested = isJobOlder && other != Other.LEADER;
            return switch (outcome) {
                case RAN_TWICE -> stopsOther() && mayBeNested && (job == Kind.BLIND || job == Kind.SKIPS_ERRORS);
                case FALSELY_DONE -> stopsOther() && !mayBeNested && job == Kind.FOLLOWS_OTHER;
                default -> outcome == Outcome.RIGHT;
            };
        }

        /** On a slow machine, a long job can miss the time that a close leaves it to end, but not every time. */
        Outcome play(Client rival) throws Exception {
            for (int round = 1;; round++) {
                var outcome = new Play(this, rival).outcome();
                if (job != Kind.LONG || outcome != Outcome.USED_AN_ATTEMPT || round == 4) {
                    return outcome;
                }
            }
        }
    }

    /** One performance of a scene. */
    private static final class Play {
        private final Scene scene;
        private final Client rival;
        private final Client service = connect();
        private final Client jobs;
        private final String key = Suite.prefix();
        private final CompletableFuture<Void> otherBegan = new CompletableFuture<>();
        private final CompletableFuture<Void> jobBegan = new CompletableFuture<>();
        private final CompletableFuture<Void> closeBegan = new CompletableFuture<>();
        private Aside<?> other;
        private boolean hasRunAllSteps;

        Play(Scene scene, Client rival) {
            this.scene = scene;
            this.rival = rival;
            jobs = scene.hasOwnClient ? connect() : service;
            jobs.hub.run(() -> jobs.hub.closing.listen(() -> closeBegan.complete(null)));
        }

        Outcome outcome() throws Exception {
            var job = Job.of(key, "v1");
            if (!scene.isJobOlder) {
                startOther();
            }
            var running = new Aside<>(() -> survives(() -> jobs.once(job, this::steps)));
            jobBegan.get();
            if (scene.isJobOlder) {
                startOther();
            }
            jobs.closing.close(scene.job == Kind.LONG ? 2 * Clock.SECOND : HOUR);
            service.close();
            running.get();
            other.get();
            try {
                boolean runsAgain = rival.once(job.tries(1), run -> { });
                return runsAgain != hasRunAllSteps ? Outcome.RIGHT
                        : runsAgain ? Outcome.RAN_TWICE : Outcome.FALSELY_DONE;
            } catch (GivenUpException e) {
                return Outcome.USED_AN_ATTEMPT;
            }
        }

        private void startOther() throws Exception {
            String name = key + "other";
            if (scene.other == Other.WAITER) {
                rival.lock(name, ADVISORY);
            }
            other = new Aside<>(() -> survives(() -> runOther(name)));
            if (scene.other == Other.WAITER) {
                until(() -> rival.describe(name).waiting() == 1);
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
                    // The hub's lock keeps the scene from going on before the call has begun.
                    service.hub.perform(() -> {
                        otherBegan.complete(null);
                        feed.next();
                    });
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
            } else if (closeBegan.isDone()) {
                Thread.sleep(STEP_MILLIS);
            }
            return closeBegan.get();
        }

        private void steps(Run run) throws Exception {
            jobBegan.complete(null);
            closeBegan.get();
            if (scene.stopsOther()) {
                other.get();
            }
            Suite.Action lock = () -> jobs.withLock(key + "item", ADVISORY, held -> true);
            while (scene.job == Kind.LONG) {
                lock.run();
                Thread.sleep(STEP_MILLIS);
            }
            boolean isWhole = true;
            for (int step = 0; step < 4; step++) {
                rival.describe(key); // A round trip lets the other work react to the close.
                isWhole &= switch (scene.job) {
                    case OWN_SIGNAL -> !run.shouldStop();
                    case FOLLOWS_OTHER -> !other.isDone();
                    case SKIPS_ERRORS -> survives(lock);
                    default -> true;
                };
            }
            hasRunAllSteps = isWhole;
        }
    }

    private static Client connect() {
        Suite.need("PALISADE_URL");
        return Client.builder().ttl(Duration.ofHours(1)).logger(new Log()).build();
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

    private static void checkAllScenes(boolean hasOwnClient) throws Exception {
        try (var rival = connect()) {
            var plays = new LinkedHashMap<Scene, Aside<Outcome>>();
            for (var job : Kind.values()) {
                for (var other : Other.values()) {
                    for (boolean isJobOlder : List.of(false, true)) {
                        var scene = new Scene(job, other, isJobOlder, hasOwnClient);
                        plays.put(scene, new Aside<>(() -> scene.play(rival)));
                    }
                }
            }
            var wrong = new ArrayList<String>();
            for (var play : plays.entrySet()) {
                var outcome = play.getValue().get();
                if (!play.getKey().allows(outcome)) {
                    wrong.add(play.getKey() + ": " + outcome);
                }
            }
            equal(wrong, List.of());
        }
    }

    void aSharedClientUsesNoAttemptAndErrsOnlyWhereItMustGuess() throws Exception {
        checkAllScenes(false);
    }

    void aClientOfTheJobsOwnThatIsClosedFirstRecordsWhatEveryJobDid() throws Exception {
        checkAllScenes(true);
    }
}
