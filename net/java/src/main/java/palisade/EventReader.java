package palisade;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;

/** Parses server-sent events. */
final class EventReader {
    /** A value of 16 KiB takes up to six times that in JSON. */
    private static final int BYTES_MAX = 256 << 10;

    private final InputStream in;
    private int last;
    private int size;

    /** One event. An absent field is empty. */
    record Message(String name, String id, String data) { }

    EventReader(InputStream stream) {
        in = new BufferedInputStream(stream);
    }

    /** Returns only whole events, and throws the problem of an event with the name {@code error}. */
    Message next() throws IOException {
        String name = "";
        String id = "";
        StringBuilder data = null;
        size = 0;
        for (String line = line(); !line.isEmpty() || data == null; line = line()) {
            int colon = line.indexOf(':');
            String value = colon < 0 ? "" : line.substring(line.startsWith(" ", colon + 1) ? colon + 2 : colon + 1);
            String field = colon < 0 ? line : line.substring(0, colon);
            if (line.isEmpty()) {
                name = "";
                id = "";
                size = 0;
            } else if (field.equals("event")) {
                name = value;
            } else if (field.equals("id")) {
                id = value;
            } else if (field.equals("data")) {
                data = (data == null ? new StringBuilder() : data.append('\n')).append(value);
            }
        }
        if (name.equals("error")) {
            throw Failure.refusal(Json.parse(data.toString()), 0);
        }
        return new Message(name, id, data.toString());
    }

    /** A line ends with CR, LF or both. It does not wait for the byte after a CR. */
    String line() throws IOException {
        var line = new ByteArrayOutputStream();
        while (true) {
            int before = last;
            last = in.read();
            if (last < 0) {
                throw new EOFException("the proxy ended the stream");
            } else if (++size > BYTES_MAX) {
                throw new IOException("an event is too large");
            } else if (last == '\r' || (last == '\n' && before != '\r')) {
                return line.toString(StandardCharsets.UTF_8);
            } else if (last != '\n') {
                line.write(last);
            }
        }
    }
}
