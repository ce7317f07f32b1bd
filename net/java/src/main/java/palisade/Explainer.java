package palisade;

import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Tells the cluster which grants the callers of long waits hold, so that it can find deadlocks. One thread reviews all
 * waits once a second, while there are some. It sends each explanation that has changed.
 */
final class Explainer {
    /** How old a wait must be, and the pause between two reviews. */
    private static final long DELAY = Clock.SECOND;
    private static final int FENCES_MAX = 8;
    /** Fills a list, because only a full list means that the caller may hold more. */
    private static final String FILLER = "unknown@9223372036854775807/1";
    private static final int ATTEMPTS_MAX = 5;
    private static final Pattern FENCE = Pattern.compile("\\P{C}+(?:@|%40)([0-9]+)/([0-9]+)");

    private final Sessions sessions;
    /** The fences of the commands around this process, the innermost first. */
    private final List<String> inherited = new ArrayList<>();
    private final Map<LocalQueue.Turn, Waiter> waiters = new HashMap<>();
    private boolean isRunning;

    private static final class Waiter {
        final Thread thread = Thread.currentThread();
        final LocalQueue.Turn turn;
        /** Null while the caller is in the client's own line. */
        final Claim claim;
        final long since;
        final List<Lock> earlier;
        List<String> holding;
        List<String> told;
        boolean namesOwnGrant;
        int failures;

        Waiter(LocalQueue.Turn turn, Claim claim, long since, List<Lock> earlier) {
            this.turn = turn;
            this.claim = claim;
            this.since = since;
            this.earlier = earlier;
        }

        /** Whether a grant of its thread stays held until the wait ends. Any other may have been passed to a worker. */
        boolean blocks(Claim grant) {
            return grant.confinedLevels > 0 || earlier.stream().anyMatch(lock -> lock.claim == grant);
        }
    }

    /** Takes PALISADE_HOLDING. A line that is not a fence would make the cluster refuse the others too. */
    Explainer(Sessions sessions, String lines) {
        this.sessions = sessions;
        for (String line : lines.split("\n")) {
            var parts = FENCE.matcher(line);
            if (parts.matches()) {
                var epoch = new BigInteger(parts.group(1));
                var barrier = new BigInteger(parts.group(2));
                if (barrier.signum() > 0 && barrier.compareTo(epoch) <= 0 && epoch.bitLength() < Long.SIZE) {
                    inherited.add(0, line);
                }
            }
        }
    }

    /** Records that this thread waits. */
    void add(LocalQueue.Turn turn, Claim claim, long since, List<Lock> earlier) {
        waiters.put(turn, new Waiter(turn, claim, since, earlier));
        if (!isRunning) {
            isRunning = true;
            sessions.proxies.hub.task(this::run);
        }
    }

    void forget(LocalQueue.Turn turn) {
        waiters.remove(turn);
    }

    /** A failure ends a review, so an outage causes one request a second. */
    private void run() throws InterruptedException {
        var limit = sessions.proxies.limit();
        try {
            while (!waiters.isEmpty() && !limit.isOver()) {
                var changes = changes();
                long end = Clock.now() + DELAY;
                for (var waiter : changes) {
                    if (Clock.now() >= end || (waiters.get(waiter.turn) == waiter && !tell(waiter))) {
                        break;
                    }
                }
                // The lock is given up even if the time is over, so that other threads get their turn.
                limit.awaitUntil(Math.max(end, Clock.now() + Clock.MILLISECOND));
            }
        } finally {
            isRunning = false;
        }
    }

    /** The waiters whose explanations are to be sent, the most useful first. */
    private List<Waiter> changes() {
        long latest = Clock.now() - DELAY;
        var due = waiters.values().stream().filter(waiter -> waiter.since <= latest)
                .sorted(Comparator.comparingLong(waiter -> waiter.since)).toList();
        var held = new HashMap<Thread, List<Claim>>();
        var heldKeys = new HashSet<String>();
        boolean hasHandles = false;
        var grants = due.isEmpty() ? Stream.<Claim>empty() : sessions.grants();
        for (var grant : grants.sorted(Comparator.comparingLong(claim -> -claim.began)).toList()) {
            held.computeIfAbsent(grant.thread, unused -> new ArrayList<>()).add(grant);
            heldKeys.add(grant.key);
            hasHandles |= grant.confinedLevels == 0;
        }
        if (held.isEmpty() && inherited.isEmpty()) {
            return List.of();
        }
        // The cluster does not see the callers in the client's line, so the oldest claim of their key speaks for them.
        var behind = due.stream().filter(waiter -> waiter.claim == null)
                .collect(Collectors.groupingBy(waiter -> waiter.turn.key, HashMap::new, Collectors.toList()));
        var changes = new ArrayList<Waiter>();
        for (var waiter : due) {
            if (waiter.claim == null) {
                continue;
            }
            var certain = new ArrayList<Claim>();
            var possible = new ArrayList<Claim>();
            var callers = new ArrayList<>(List.of(waiter));
            callers.addAll(Objects.requireNonNullElse(behind.remove(waiter.turn.key), List.of()));
            for (var caller : callers) {
                held.getOrDefault(caller.thread, List.of())
                        .forEach(grant -> (caller.blocks(grant) ? certain : possible).add(grant));
            }
            // Any thread may have been given a handle or a future's work, and the key's holder may wait for any thread.
            boolean isComplete = !hasHandles && !heldKeys.contains(waiter.turn.key) && callers.size() == 1;
            var named = fences(waiter.turn.key, certain, possible);
            waiter.namesOwnGrant = !inherited.containsAll(named);
            waiter.holding = isComplete ? named
                    : Stream.concat(named.stream(), Stream.generate(() -> FILLER)).limit(FENCES_MAX).toList();
            // A wait without an explanation is already unknown.
            boolean isNews = isComplete || !named.isEmpty() || waiter.told != null;
            if (isNews && !waiter.holding.equals(waiter.told)) {
                changes.add(waiter);
            }
        }
        changes.sort(Comparator.<Waiter, Boolean>comparing(waiter -> !waiter.namesOwnGrant)
                .thenComparingInt(waiter -> waiter.failures));
        return changes;
    }

    /** The cluster takes a grant of the awaited key as certain only if the list begins with such a grant twice. */
    private List<String> fences(String key, List<Claim> certain, List<Claim> possible) {
        var own = fencesOf(certain.stream().filter(grant -> grant.key.equals(key)).limit(1));
        var possiblyOwn = fencesOf(possible.stream().filter(grant -> own.isEmpty() && grant.key.equals(key)));
        var named = Stream.of(own, fencesOf(certain.stream()), inherited, possiblyOwn).flatMap(List::stream).distinct();
        return Stream.concat(own.stream(), named).limit(FENCES_MAX).toList();
    }

    private static List<String> fencesOf(Stream<Claim> grants) {
        return grants.map(grant -> grant.answer.fence).toList();
    }

    /** Makes one attempt, and tells whether it has succeeded. Its failure does not count against the route. */
    private boolean tell(Waiter waiter) throws InterruptedException {
        var proxies = sessions.proxies;
        var claim = waiter.claim;
        var call = claim.session.call("/v1/waits/explain", Json.members("key", claim.key, "holding", waiter.holding));
        call.ticket = claim.ticket;
        var route = new Flight(proxies, null, List.of(call)).next();
        if (route == null) {
            return false;
        }
        var attempt = new Attempt(proxies, route, call, claim.session.over);
        attempt.isFresh = waiter.failures > 0;
        try {
            attempt.start(call::finish);
            proxies.limit().awaitUntil(Clock.now() + Request.ANSWER_TIME, call.done);
        } finally {
            attempt.cancel();
        }
        var why = call.isOver() ? call.done.cause() : Failure.NO_ANSWER;
        waiter.failures = why == null ? 0 : waiter.failures + 1;
        if (why == null || why.isFinal() || why.isDoubtful() || why.kind == Failure.Kind.MISFIT
                || waiter.failures >= ATTEMPTS_MAX) {
            waiter.told = waiter.holding;
        }
        return why == null;
    }
}
