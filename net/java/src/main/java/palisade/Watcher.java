package palisade;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;

/** Reads a watch in a thread of its own, and resumes it when a stream breaks. */
final class Watcher<T> {
    /** A proxy sends an event every 5 s. */
    private static final long SILENCE_MAX = 15 * Clock.SECOND;
    private static final List<String> NAMES = List.of("listing", "row", "listed", "change", "progress");

    final Proxies proxies;
    final Signal over;

    private final Hub hub;
    private final String members;
    private final Inbox<T> inbox;
    private final boolean isOptional;
    /** Set and replaced when the inbox changes. */
    private Signal changed = new Signal();
    private String cursor;
    private boolean isListing;

    /** The watch ends with its life. An optional watch also ends when it is rejected. */
    Watcher(Proxies proxies, String members, String cursor, Inbox<T> inbox, Signal life, boolean isOptional) {
        this.proxies = proxies;
        this.cursor = cursor;
        this.inbox = inbox;
        this.members = members;
        this.isOptional = isOptional;
        hub = proxies.hub;
        over = hub.get(life::child);
        hub.spawn(this::run);
    }

    private void announce() {
        var old = changed;
        changed = new Signal();
        old.set();
    }

    /** Waits for something new. It returns null at the deadline. */
    T take(long deadline) throws InterruptedException {
        var limit = new Limit(proxies, over);
        T next;
        do {
            next = over.isSet() && over.cause().kind == Failure.Kind.CLOSED ? null : inbox.poll();
        } while (next == null && limit.awaitUntil(deadline, changed));
        if (next == null) {
            over.throwCause();
        } else {
            announce();
        }
        return next;
    }

    private void run() {
        Runnable crash = () -> over.set(Failure.CRASHED);
        var limit = hub.get(() -> new Limit(proxies, over).patient(true));
        try {
            for (int round = 0;; round++) {
                long began = Clock.now();
                stream(limit);
                // After a sound stream, the pauses begin again.
                round = Clock.now() - began > 2 * SILENCE_MAX ? 0 : round;
                long pause = Clock.backoff(round);
                hub.perform(() -> limit.awaitUntil(Clock.now() + pause));
            }
        } catch (InterruptedException | RuntimeException e) {
            hub.run(() -> over.set(Attempt.explain(e)));
        } finally {
            hub.run(crash);
        }
    }

    /** Reads one stream to its end, and throws if another would be of no use. */
    private void stream(Limit limit) throws InterruptedException {
        var call = new Call(Request.WATCH, members + Json.members("cursor", cursor.isEmpty() ? null : cursor));
        call.isOptional = isOptional;
        Attempt attempt = null;
        try {
            attempt = hub.within(() -> {
                var from = proxies.ask(call, null, over, limit).attempt;
                over.listenUntil(from.over, from::cancel);
                return from;
            });
            read(new EventReader(call.reply.stream), attempt, limit);
        } catch (IOException | RuntimeException e) {
            var failure = Attempt.explain(e);
            var broken = attempt;
            if (failure.is("cluster_reset") && !cursor.isEmpty()) {
                cursor = "";
            } else if (broken == null || call.isSettledBy(failure) || hub.get(over::isSet)) {
                throw failure;
            } else {
                hub.run(() -> proxies.failed(broken.route, broken.over.isSet() ? Failure.NO_ANSWER : failure));
            }
        } finally {
            if (attempt != null) {
                hub.run(attempt::cancel);
            }
        }
    }

    private void read(EventReader reader, Attempt attempt, Limit limit) throws IOException, InterruptedException {
        // If the stream breaks within a step, the next stream repeats all of that step.
        var step = new ArrayList<Event>();
        while (true) {
            var silence = hub.after(SILENCE_MAX, attempt::cancel);
            EventReader.Message message;
            try {
                message = reader.next();
            } finally {
                silence.cancel();
            }
            if (!NAMES.contains(message.name())) {
                continue;
            }
            var kind = Event.Kind.valueOf(message.name().toUpperCase(Locale.ROOT));
            isListing = kind == Event.Kind.LISTING || (isListing && kind != Event.Kind.LISTED);
            boolean endsStep = !isListing && !message.id().isEmpty();
            String next = isListing ? "" : endsStep ? message.id() : cursor;
            step.add(Event.of(kind, next, Json.parse(message.data())));
            cursor = next;
            // A view must not show a part of a listing or a revision.
            if (endsStep || inbox instanceof Inbox.Events) {
                add(step, limit);
                step.clear();
            }
        }
    }

    private void add(List<Event> step, Limit limit) throws InterruptedException {
        hub.within(() -> {
            while (inbox.isFull()) {
                limit.await(changed);
            }
            step.forEach(inbox::add);
            announce();
            return null;
        });
    }
}
