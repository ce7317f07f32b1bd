package palisade.test;

import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Set;

/** Turns what the client returns into JSON values, under the names of the HTTP API. */
final class Records {
    private static final Set<String> NOT_FIELDS = Set.of("equals", "hashCode", "toString", "bytes");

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
        for (var method : value.getClass().getDeclaredMethods()) {
            if (!Modifier.isPublic(method.getModifiers()) || NOT_FIELDS.contains(method.getName())) {
                continue;
            }
            String name = method.getName().replace("keyClass", "class").replaceAll("[A-Z]", "_$0")
                    .toLowerCase(Locale.ROOT) + (method.getReturnType() == Duration.class ? "_ms" : "");
            try {
                fields.put(name, of(method.invoke(value)));
            } catch (ReflectiveOperationException e) {
                throw new IllegalStateException(e);
            }
        }
        return fields;
    }
}
