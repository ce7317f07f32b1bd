package palisade;

import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * A JSON value. An accessor throws {@link Mismatch} for a value of another type. Null is the same as an absent member.
 *
 * @param value a Map, a List, a String, a Long, a Double, a Boolean or null
 */
record Json(Object value) {
    static final Json ABSENT = new Json(null);

    private static final int DEPTH_MAX = 32;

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

    static Json parse(byte[] bytes) {
        try {
            return parse(StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(bytes)).toString());
        } catch (CharacterCodingException e) {
            throw new Mismatch();
        }
    }

    static Json parse(String text) {
        var parser = new Parser(text);
        Object value = parser.value(0);
        parser.skipSpace();
        require(parser.at == text.length());
        return new Json(value);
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

    /** The index of the next character that needs an escape or a check, or the length if there is none. */
    private static int plainEnd(String text, int from) {
        for (int at = from; at < text.length(); at++) {
            char c = text.charAt(at);
            if (c < ' ' || c == '"' || c == '\\' || Character.isSurrogate(c)) {
                return at;
            }
        }
        return text.length();
    }

    private static StringBuilder quote(StringBuilder out, String text) {
        out.append('"');
        if (plainEnd(text, 0) == text.length()) {
            return out.append(text).append('"');
        }
        for (int at = 0; at < text.length();) {
            int c = text.codePointAt(at);
            if (c >= Character.MIN_SURROGATE && c <= Character.MAX_SURROGATE) {
                // UTF-8 would turn it into a question mark, so two keys could become one.
                throw new IllegalArgumentException("a string has an unpaired surrogate at index " + at
                        + "; hint: use valid Unicode, or pass bytes");
            } else if (c < ' ') {
                out.append("\\u00").append(HexFormat.of().toHexDigits((byte) c));
            } else {
                out.append(c == '"' || c == '\\' ? "\\" : "").appendCodePoint(c);
            }
            at += Character.charCount(c);
        }
        return out.append('"');
    }

    private static final class Parser {
        private final String text;
        private int at;

        Parser(String text) {
            this.text = text;
        }

        /** The next character, or -1 at the end. */
        private int peek() {
            return at < text.length() ? text.charAt(at) : -1;
        }

        void skipSpace() {
            for (int c = peek(); c == ' ' || c == '\t' || c == '\r' || c == '\n'; c = peek()) {
                at++;
            }
        }

        private boolean takeOneOf(String characters) {
            boolean isNext = at < text.length() && characters.indexOf(text.charAt(at)) >= 0;
            at += isNext ? 1 : 0;
            return isNext;
        }

        private boolean take(char token) {
            skipSpace();
            boolean isNext = peek() == token;
            at += isNext ? 1 : 0;
            return isNext;
        }

        private boolean take(String token) {
            boolean isNext = text.startsWith(token, at);
            at += isNext ? token.length() : 0;
            return isNext;
        }

        private char next() {
            require(at < text.length());
            return text.charAt(at++);
        }

        Object value(int depth) {
            require(depth <= DEPTH_MAX);
            if (take('"')) {
                return string();
            } else if (take('{')) {
                var members = new LinkedHashMap<String, Object>();
                while (!take('}')) {
                    require((members.isEmpty() || take(',')) && take('"'));
                    String name = string();
                    require(take(':'));
                    members.put(name, value(depth + 1));
                }
                return members;
            } else if (take('[')) {
                var items = new ArrayList<>();
                while (!take(']')) {
                    require(items.isEmpty() || take(','));
                    items.add(value(depth + 1));
                }
                return items;
            } else if (take("true")) {
                return true;
            } else if (take("false")) {
                return false;
            }
            return take("null") ? null : number();
        }

        private String string() {
            int start = at;
            at = plainEnd(text, start);
            if (peek() == '"') {
                return text.substring(start, at++);
            }
            var out = new StringBuilder().append(text, start, at);
            for (char c = next(); c != '"'; c = next()) {
                require(c >= ' ');
                out.append(c == '\\' ? escaped() : c);
            }
            return out.toString();
        }

        private char escaped() {
            char c = next();
            if (c != 'u') {
                int index = "\"\\/bfnrt".indexOf(c);
                require(index >= 0);
                return "\"\\/\b\f\n\r\t".charAt(index);
            }
            for (int i = 0; i < 4; i++) {
                require(HexFormat.isHexDigit(next()));
            }
            return (char) HexFormat.fromHexDigits(text, at - 4, at);
        }

        private Object number() {
            int start = at;
            takeOneOf("-");
            if (!takeOneOf("0")) {
                digits();
            }
            int wholeEnd = at;
            if (takeOneOf(".")) {
                digits();
            }
            if (takeOneOf("eE")) {
                takeOneOf("+-");
                digits();
            }
            if (at == wholeEnd && at - start <= 18) {
                return Long.parseLong(text, start, at, 10);
            }
            return Double.parseDouble(text.substring(start, at));
        }

        private void digits() {
            int start = at;
            while (peek() >= '0' && peek() <= '9') {
                at++;
            }
            require(at > start);
        }
    }
}
