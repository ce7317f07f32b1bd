package palisade;

import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.time.Duration;
import java.time.Instant;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeParseException;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;

/** An answer of HTTP/1.1. Reading it gives the body. */
final class Response extends InputStream {
    private static final int HEAD_BYTES_MAX = 64 << 10;

    private final InputStream in;
    private final Map<String, String> headers = new HashMap<>();
    private int status;
    private int allowance = HEAD_BYTES_MAX;
    private boolean isLast;
    private boolean isChunked;
    private boolean isWithinChunks;
    /** The bytes that are left of the body or the chunk, or -1 if the body ends with the connection. */
    private long left;

    /** Reads the head, and skips interim answers. What is not HTTP at all is a {@link ProtocolException}. */
    Response(InputStream in) throws IOException {
        this.in = in;
        while (status < 200) {
            readHead();
        }
        String length = header("content-length");
        isChunked = header("transfer-encoding").equalsIgnoreCase("chunked");
        if (!isChunked && headers.containsKey("transfer-encoding")) {
            throw new IOException("the response has an unknown Transfer-Encoding");
        } else if (status == 204 || status == 304) {
            isChunked = false;
        } else if (!isChunked) {
            left = headers.containsKey("content-length") ? number(length, 10) : -1;
        }
        isLast |= left < 0 || header("connection").toLowerCase(Locale.ROOT).contains("close");
    }

    private void readHead() throws IOException {
        // Another protocol may never send the end of a line.
        for (char expected : "HTTP/1.".toCharArray()) {
            if (next() != expected) {
                throw new ProtocolException("the server does not speak HTTP");
            }
        }
        String rest = line() + " ";
        if (rest.length() < 6 || rest.charAt(1) != ' ' || rest.charAt(5) != ' ') {
            throw new ProtocolException("the server does not speak HTTP");
        }
        isLast = rest.charAt(0) != '1';
        status = (int) number(rest.substring(2, 5), 10);
        headers.clear();
        for (String line = line(); !line.isEmpty(); line = line()) {
            int colon = line.indexOf(':');
            if (colon <= 0) {
                throw new IOException("the response has a malformed header");
            }
            String name = line.substring(0, colon).toLowerCase(Locale.ROOT);
            String value = line.substring(colon + 1).trim();
            headers.merge(name, value, (first, second) -> first.equals(second) ? first : first + "," + second);
        }
    }

    private static long number(String digits, int radix) throws IOException {
        boolean isNumber = !digits.isEmpty() && digits.length() <= 15;
        for (int i = 0; isNumber && i < digits.length(); i++) {
            isNumber = Character.digit(digits.charAt(i), radix) >= 0;
        }
        if (!isNumber) {
            throw new IOException("the response has a malformed number");
        }
        return Long.parseLong(digits, radix);
    }

    private char next() throws IOException {
        int next = in.read();
        if (next < 0) {
            throw new EOFException("the response was cut off");
        } else if (--allowance < 0) {
            throw new IOException("the response headers are too large");
        }
        return (char) next;
    }

    private String line() throws IOException {
        var line = new StringBuilder();
        for (char c = next(); c != '\n'; c = next()) {
            line.append(c);
        }
        int end = line.length();
        return line.substring(0, end > 0 && line.charAt(end - 1) == '\r' ? end - 1 : end);
    }

    int status() {
        return status;
    }

    /** Whether the connection takes no further request. */
    boolean isLast() {
        return isLast;
    }

    boolean has(String header) {
        return headers.containsKey(header);
    }

    /** Different values of one header are joined by commas. An absent header is empty. */
    String header(String name) {
        return headers.getOrDefault(name, "");
    }

    /** Reads seconds or a date. Anything else is no pause. */
    long retryAfter() {
        String value = header("retry-after");
        if (value.isEmpty()) {
            return 0;
        } else if (value.matches("\\d{1,15}")) {
            return Math.min(Long.parseLong(value), 60) * Clock.SECOND;
        }
        try {
            var date = ZonedDateTime.parse(value, DateTimeFormatter.RFC_1123_DATE_TIME).toInstant();
            return Math.min(Math.max(Duration.between(Instant.now(), date).toMillis(), 0), 60_000) * Clock.MILLISECOND;
        } catch (DateTimeParseException e) {
            return 0;
        }
    }

    @Override
    public int read() throws IOException {
        byte[] one = new byte[1];
        return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
    }

    @Override
    public int read(byte[] buffer, int offset, int length) throws IOException {
        if (length == 0) {
            return 0;
        } else if (left < 0) {
            return in.read(buffer, offset, length);
        } else if (left == 0 && isChunked) {
            beginChunk();
        }
        if (left == 0) {
            return -1;
        }
        int count = in.read(buffer, offset, (int) Math.min(length, left));
        if (count < 0) {
            throw new EOFException("the response was cut off");
        }
        left -= count;
        return count;
    }

    /** With a known length, this avoids the default buffer, which is far larger than most bodies. */
    @Override
    public byte[] readNBytes(int most) throws IOException {
        return super.readNBytes(isChunked || left < 0 ? most : (int) Math.min(most, left));
    }

    private void beginChunk() throws IOException {
        allowance = HEAD_BYTES_MAX;
        if (isWithinChunks && !line().isEmpty()) {
            throw new IOException("a chunk of the response is longer than its declared size");
        }
        isWithinChunks = true;
        left = number(line().split(";", -1)[0].trim(), 16);
        isChunked = left > 0;
        while (!isChunked && !line().isEmpty()) {
            continue; // Trailers have no meaning here.
        }
    }
}
