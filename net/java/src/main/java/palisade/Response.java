package palisade;

import java.io.EOFException;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.time.Duration;
import java.time.Instant;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeParseException;
import java.util.Arrays;
import java.util.stream.Collectors;
import org.apache.hc.core5.http.ContentLengthStrategy;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpResponse;
import org.apache.hc.core5.http.impl.DefaultConnectionReuseStrategy;
import org.apache.hc.core5.http.impl.DefaultContentLengthStrategy;
import org.apache.hc.core5.http.impl.io.ChunkedInputStream;
import org.apache.hc.core5.http.impl.io.ContentLengthInputStream;
import org.apache.hc.core5.http.impl.io.DefaultHttpResponseParser;
import org.apache.hc.core5.http.impl.io.IdentityInputStream;
import org.apache.hc.core5.http.io.SessionInputBuffer;
import org.apache.hc.core5.http.message.MessageSupport;

/** An answer of HTTP/1.1. Reading it gives the body. */
final class Response extends FilterInputStream {
    private HttpResponse head;

    /** The connection was closed before the first byte of an answer. */
    static final class HungUp extends IOException {
        private static final long serialVersionUID = 1;

        HungUp(IOException cause) {
            super("the connection closed without a response", cause);
        }
    }

    /** HttpCore accepts a head that was cut off, and waits for a line's end that another protocol may never send. */
    private static final class Checked extends FilterInputStream {
        private boolean hasBegun;

        Checked(InputStream in) {
            super(in);
        }

        @Override
        public int read(byte[] buffer, int offset, int length) throws IOException {
            int count;
            try {
                count = in.read(buffer, offset, length);
            } catch (IOException e) {
                throw hasBegun ? e : new HungUp(e);
            }
            if (count < 0) {
                throw hasBegun ? new EOFException("the response was cut off") : new HungUp(null);
            } else if (!hasBegun && buffer[offset] != 'H') {
                throw new ProtocolException("the server does not speak HTTP");
            }
            hasBegun = true;
            return count;
        }
    }

    /** Reads the head, and skips interim answers. What is not HTTP at all is a {@link ProtocolException}. */
    Response(SessionInputBuffer buffer, InputStream socket) throws IOException {
        super(null);
        var checked = new Checked(socket);
        try {
            do {
                head = new DefaultHttpResponseParser().parse(buffer, checked);
            } while (status() < 200);
            long length = MessageSupport.canResponseHaveBody(null, head)
                    ? DefaultContentLengthStrategy.INSTANCE.determineLength(head) : 0;
            in = length == ContentLengthStrategy.CHUNKED ? new ChunkedInputStream(buffer, checked)
                    : length == ContentLengthStrategy.UNDEFINED ? new IdentityInputStream(buffer, socket)
                    : new ContentLengthInputStream(buffer, checked, length);
        } catch (HttpException | IllegalArgumentException e) {
            // HttpCore's message quotes the response, which may repeat a secret.
            throw new IOException("the response has a malformed status line or header");
        }
    }

    int status() {
        return head.getCode();
    }

    /** Whether the connection takes no further request. */
    boolean isLast() {
        return !DefaultConnectionReuseStrategy.INSTANCE.keepAlive(null, head, null);
    }

    boolean has(String header) {
        return head.containsHeader(header);
    }

    /** Different values of one header are joined by commas. An absent header is empty. */
    String header(String name) {
        return Arrays.stream(head.getHeaders(name)).map(Header::getValue).distinct().collect(Collectors.joining(","));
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

    /** HttpCore would read the rest of the body, which a watch never ends. The attempt closes the connection. */
    @Override
    public void close() {
    }
}
