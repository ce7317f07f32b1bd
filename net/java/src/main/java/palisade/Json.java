package palisade;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.io.JsonStringEncoder;
import tools.jackson.core.json.JsonFactory;

/**
 * A JSON value. An accessor throws {@link Mismatch} for a value of another type. Null is the same as an absent member.
 *
 * @param value a Map, a List, a String, a Long, a Double, a Boolean or null
 */
record Json(Object value) {
    static final Json ABSENT = new Json(null);

    /** Interning would take a lock that all threads share, which {@link Mutex} warns of. */
    private static final JsonFactory FACTORY = JsonFactory.builder().disable(JsonFactory.Feature.INTERN_PROPERTY_NAMES)
            .disable(JsonFactory.Feature.CHARSET_DETECTION)
            .streamReadConstraints(StreamReadConstraints.builder().maxNestingDepth(32).build()).build();

    /** The text is not JSON, or not what was expected. */
    static final class Mismatch extends RuntimeException {
        private static final long serialVersionUID = 1;

        Mismatch() {
            super("the response is not from Palisade's HTTP API", null, false, false);
        }
    }

    static void require(boolean condition) {
        if (!condition) {
            throw new Mismatch();
        }
    }

    static Json parse(String text) {
        return parse(text.getBytes(StandardCharsets.UTF_8));
    }

    static Json parse(byte[] bytes) {
        try (var parser = FACTORY.createParser(ObjectReadContext.empty(), bytes)) {
            require(parser.nextToken() != null);
            Object value = read(parser);
            require(parser.nextToken() == null);
            return new Json(value);
        } catch (JacksonException e) {
            throw new Mismatch();
        }
    }

    private static Object read(JsonParser parser) {
        return switch (parser.currentToken()) {
            case START_OBJECT -> {
                var members = new LinkedHashMap<String, Object>();
                while (parser.nextValue() != JsonToken.END_OBJECT) {
                    members.put(parser.currentName(), read(parser));
                }
                yield members;
            }
            case START_ARRAY -> {
                var items = new ArrayList<>();
                while (parser.nextToken() != JsonToken.END_ARRAY) {
                    items.add(read(parser));
                }
                yield items;
            }
            case VALUE_STRING -> parser.getString();
            case VALUE_NUMBER_INT -> parser.getNumberType() == JsonParser.NumberType.BIG_INTEGER
                    ? (Object) parser.getDoubleValue() : (Object) parser.getLongValue();
            case VALUE_NUMBER_FLOAT -> parser.getDoubleValue();
            case VALUE_TRUE, VALUE_FALSE -> parser.getBooleanValue();
            default -> null;
        };
    }

    Json get(String name) {
        return value instanceof Map<?, ?> members ? new Json(members.get(name)) : ABSENT;
    }

    boolean has(String name) {
        return get(name).value != null;
    }

    boolean is(String text) {
        return text.equals(value);
    }

    private <T> T as(Class<T> type) {
        require(type.isInstance(value));
        return type.cast(value);
    }

    /** The number of members of an object. */
    int size() {
        return as(Map.class).size();
    }

    String text() {
        return as(String.class);
    }

    String text(String absent) {
        return value == null ? absent : text();
    }

    /** A whole number that is not negative. */
    long number() {
        long number = as(Long.class);
        require(number >= 0);
        return number;
    }

    long number(long absent) {
        return value == null ? absent : number();
    }

    /** An epoch or a revision, which is a string of digits. */
    long digits() {
        try {
            require(!text().startsWith("+"));
            return Long.parseUnsignedLong(text());
        } catch (NumberFormatException e) {
            throw new Mismatch();
        }
    }

    long digits(long absent) {
        return value == null ? absent : digits();
    }

    Duration millis() {
        return Duration.ofMillis(number(0));
    }

    boolean flag() {
        return value != null && as(Boolean.class);
    }

    List<Json> list() {
        var items = new ArrayList<Json>();
        for (Object item : as(List.class)) {
            items.add(new Json(item));
        }
        return items;
    }

    /** The member {@code value} or {@code value_hex} as text. Bytes that are not UTF-8 become U+FFFD. */
    String content() {
        if (!has("value_hex")) {
            return get("value").text("");
        }
        try {
            return new String(HexFormat.of().parseHex(get("value_hex").text()), StandardCharsets.UTF_8);
        } catch (IllegalArgumentException e) {
            throw new Mismatch();
        }
    }

    /** Writes names and values as members, each followed by a comma. Null values are left out. */
    static String members(Object... pairs) {
        var out = new StringBuilder(96);
        for (int i = 0; i < pairs.length; i += 2) {
            if (pairs[i + 1] != null) {
                write(write(out, pairs[i]).append(':'), pairs[i + 1]).append(',');
            }
        }
        return out.toString();
    }

    static StringBuilder write(StringBuilder out, Object value) {
        if (value instanceof String text) {
            return quote(out, text);
        } else if (value instanceof List<?> items) {
            out.append('[');
            items.forEach(item -> write(out, item).append(','));
            return close(out, ']');
        } else if (value instanceof Map<?, ?> members) {
            out.append('{');
            members.forEach((name, member) -> write(write(out, name).append(':'), member).append(','));
            return close(out, '}');
        }
        return out.append(value);
    }

    /** Puts a bracket in the place of the last comma, if there is one. */
    static StringBuilder close(StringBuilder out, char bracket) {
        if (out.charAt(out.length() - 1) == ',') {
            out.setLength(out.length() - 1);
        }
        return out.append(bracket);
    }

    private static StringBuilder quote(StringBuilder out, String text) {
        for (int at = 0; at < text.length(); at += Character.charCount(text.codePointAt(at))) {
            if (Character.getType(text.codePointAt(at)) == Character.SURROGATE) {
                // UTF-8 would turn it into a question mark, so two keys could become one.
                throw new IllegalArgumentException("a string has an unpaired surrogate at index " + at
                        + "; hint: use valid Unicode, or pass bytes");
            }
        }
        JsonStringEncoder.getInstance().quoteAsString(text, out.append('"'));
        return out.append('"');
    }
}
