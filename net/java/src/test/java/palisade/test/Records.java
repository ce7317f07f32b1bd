package palisade.test;

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;

/** Turns what the client returns into JSON values, under the names of the HTTP API. */
final class Records {
    private Records() {
    }

    static Object of(Object value) {
        if (value instanceof Optional<?> optional) {
            return of(optional.orElse(null));
        } else if (value instanceof OptionalInt number) {
            return number.isPresent() ? number.getAsInt() : null;
        } else if (value instanceof List<?> items) {
            return items.stream().map(Records::of).toList();
        } else if (value instanceof Duration span) {
            return span.toMillis();
        } else if (value instanceof Record fields) {
            return fieldsOf(fields);
        }
        return value == null || value instanceof Boolean ? value : value.toString();
    }

    private static Map<String, Object> fieldsOf(Record value) {
        var fields = new HashMap<String, Object>();
        for (var component : value.getClass().getRecordComponents()) {
            String name = component.getName().replace("keyClass", "class").replaceAll("[A-Z]", "_$0")
                    .toLowerCase(Locale.ROOT) + (component.getType() == Duration.class ? "_ms" : "");
            try {
                fields.put(name, of(component.getAccessor().invoke(value)));
            } catch (ReflectiveOperationException e) {
                throw new IllegalStateException(e);
            }
        }
        return fields;
    }
}
