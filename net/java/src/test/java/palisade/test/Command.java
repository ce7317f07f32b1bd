package palisade.test;

import java.time.Duration;
import java.util.List;
import java.util.Map;

/** One line of the driver's input. */
record Command(Map<?, ?> fields) {
    String text(String name) {
        return (String) fields.get(name);
    }

    boolean has(String name) {
        return fields.get(name) != null;
    }

    boolean flag(String name) {
        return Boolean.TRUE.equals(fields.get(name));
    }

    int number(String name) {
        return has(name) ? ((Long) fields.get(name)).intValue() : 0;
    }

    Duration millis(String name) {
        return Duration.ofMillis(number(name));
    }

    List<String> list(String name) {
        return has(name) ? ((List<?>) fields.get(name)).stream().map(String.class::cast).toList() : List.of();
    }

    Map<?, ?> map(String name) {
        return has(name) ? (Map<?, ?>) fields.get(name) : Map.of();
    }

    Duration maxHold() {
        return has("max_hold_ms") ? millis("max_hold_ms") : null;
    }
}
