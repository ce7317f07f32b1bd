package palisade;

import static palisade.Suite.equal;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** The public records. */
final class RecordTests {
    private static void hasComponents(Class<? extends Record> type, String expected) {
        equal(Arrays.stream(type.getRecordComponents()).map(it -> it.getType().getSimpleName() + " " + it.getName())
                .collect(Collectors.joining(", ")), expected);
    }

    /** A record pattern lists every component, so a new component needs an upgrade step in the changelog. */
    void theReleasedComponentsNeverChange() {
        hasComponents(Description.class, "String keyClass, String resource, long epoch, long holding, List holders, "
                + "long waiting, List waiters, List transitions, String value, String valueHex");
        hasComponents(Event.class, "Kind kind, String cursor, String space, String what, String key, String value, "
                + "String valueHex, long revision, long epoch, String owner, String cause, String sessionId, "
                + "long barrier, long created, long modified, boolean ending, boolean coalesced, String why");
        hasComponents(Holder.class, "String sessionId, String owner, long epoch, boolean shared, "
                + "String incarnation, Duration held, String standing");
        hasComponents(Item.class, "String key, String value, String valueHex, boolean lasting, String owner, "
                + "long created, long modified, String sessionId, boolean ending");
        hasComponents(Leader.class,
                "String value, String owner, long epoch, String valueHex, String sessionId, String standing");
        hasComponents(SlotRun.class, "String slot, String state, long tries, long epoch, String owner, Instant time, "
                + "String key, OptionalInt status, Duration ago");
    }

    private static Event leads(String epoch, String valueHex, boolean isEnding) {
        return Event.of(Event.Kind.ROW, "", new Json(Map.of("space", "lock", "what", "leads", "epoch", epoch,
                "value_hex", valueHex, "ending", isEnding)));
    }

    void anObserverReportsOnlyANewLeaderOrValue() {
        var leaders = new Inbox.Leaders();
        var isReported = new ArrayList<Boolean>();
        for (var event : List.of(leads("1", "ff", false), leads("1", "ff", true), leads("1", "fe", true),
                leads("2", "fe", true))) {
            leaders.add(event);
            isReported.add(leaders.poll() != null);
        }
        equal(isReported, List.of(true, false, true, true));
    }
}
