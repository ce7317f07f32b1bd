package palisade;

import static palisade.Suite.equal;
import static palisade.Suite.has;
import static palisade.Suite.until;

import java.lang.ref.WeakReference;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Collectors;

/** The public records, and their fields that are not components. */
final class RecordTests {
    private record Sample(int number) {
    }

    private static void hasComponents(Class<? extends Record> type, String expected) {
        equal(Arrays.stream(type.getRecordComponents()).map(it -> it.getType().getSimpleName() + " " + it.getName())
                .collect(Collectors.joining(", ")), expected);
    }

    /** A record pattern lists every component. Put a new field into {@link Extras}. */
    void theReleasedComponentsNeverChange() {
        hasComponents(Description.class,
                "String keyClass, String resource, long epoch, long holding, List holders, long waiting");
        hasComponents(Event.class, "Kind kind, String cursor, String space, String what, String key, String value, "
                + "String valueHex, long revision, long epoch, String owner, String cause");
        hasComponents(Holder.class, "String sessionId, String owner, long epoch, boolean shared");
        hasComponents(Item.class, "String key, String value, String valueHex, boolean lasting, String owner, "
                + "long created, long modified");
        hasComponents(Leader.class, "String value, String owner, long epoch");
        hasComponents(SlotRun.class, "String slot, String state, long tries, long epoch, String owner, Instant time");
    }

    void equalRecordsKeepTheirOwnExtraFields() {
        var first = Event.of(Event.Kind.ROW, "", Json.parse("{\"modified\":\"7\",\"coalesced\":true}"));
        var second = Event.of(Event.Kind.ROW, "", Json.parse("{\"modified\":\"8\"}"));
        var constructed = new Event(Event.Kind.ROW, "", "", "", "", "", "", 0, 0, "", "");
        System.gc();
        equal(List.of(first, second), List.of(constructed, constructed));
        equal(List.of(first.modified(), second.modified(), constructed.modified()), List.of(7L, 8L, 0L));
        has(first, "modified=7, coalesced=true");
    }

    void extraFieldsBecomeGarbageAfterTheirRecord() throws Exception {
        var fields = new WeakReference<>(Extras.of(Extras.attach(new Sample(1), new Sample(2)), new Sample(0)));
        until(() -> {
            System.gc();
            Extras.attach(new Sample(3), new Sample(4));
            return fields.refersTo(null);
        });
    }
}
