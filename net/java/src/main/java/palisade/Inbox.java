package palisade;

import java.util.ArrayDeque;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.SortedMap;
import java.util.TreeMap;

/** What a {@link Watcher} has read, and its reader has not taken. A view keeps only the newest state. */
interface Inbox<T> {
    void add(Event event);

    /** Returns null if there is nothing new. */
    T poll();

    default boolean isFull() {
        return false;
    }

    /** Every event, in order. */
    final class Events implements Inbox<Event> {
        /** With so many events unread, the stream is not read further. The server then coalesces or lists again. */
        private static final int UNREAD_MAX = 256;

        private final Queue<Event> unread = new ArrayDeque<>();

        @Override
        public void add(Event event) {
            unread.add(event);
        }

        @Override
        public Event poll() {
            return unread.poll();
        }

        @Override
        public boolean isFull() {
            return unread.size() >= UNREAD_MAX;
        }
    }

    /** The view of the keys with a prefix. */
    final class Members implements Inbox<SortedMap<String, String>> {
        private final SortedMap<String, String> members = new TreeMap<>();
        private boolean isNew;

        @Override
        public void add(Event event) {
            if (event.kind() == Event.Kind.LISTING) {
                members.clear();
            } else if (event.setsKey()) {
                members.put(event.key(), event.value());
            } else if (event.removesKey()) {
                members.remove(event.key());
            } else {
                return;
            }
            isNew = true;
        }

        @Override
        public SortedMap<String, String> poll() {
            var view = isNew ? Collections.unmodifiableSortedMap(new TreeMap<>(members)) : null;
            isNew = false;
            return view;
        }
    }

    /** The view of an election. Both fields are null until the first listing. */
    final class Leaders implements Inbox<Optional<Leader>> {
        private Optional<Leader> newest;
        private Optional<Leader> shown;

        @Override
        public void add(Event event) {
            if (List.of("leads", "elected", "proclaimed").contains(event.what())) {
                newest = Optional.of(Leader.of(event));
            } else if (event.kind() == Event.Kind.LISTING || event.space().equals("lock")) {
                newest = Optional.empty();
            }
        }

        @Override
        public Optional<Leader> poll() {
            var before = shown;
            shown = newest;
            return newest == null || (before != null && newsIn(newest).equals(newsIn(before))) ? null : newest;
        }

        /** A listing after a broken connection may differ only in the state of the leader's session. */
        private static Optional<List<?>> newsIn(Optional<Leader> view) {
            return view.map(leader -> List.of(leader.epoch(), leader.value(), leader.valueHex()));
        }
    }

    /** Has no reader, but reports each time that the watched key turns out to be absent. */
    final class Absence implements Inbox<Void> {
        private final Runnable report;
        private boolean isListing;
        private boolean isPresent;

        Absence(Runnable report) {
            this.report = report;
        }

        @Override
        public void add(Event event) {
            boolean begins = event.kind() == Event.Kind.LISTING;
            boolean ends = event.kind() == Event.Kind.LISTED;
            isListing = begins || (isListing && !ends);
            isPresent = event.setsKey() || (isPresent && !begins && !event.removesKey());
            if (!isListing && !isPresent && (ends || event.removesKey())) {
                report.run();
            }
        }

        @Override
        public Void poll() {
            return null;
        }
    }
}
