package palisade;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static palisade.Suite.check;
import static palisade.Suite.equal;
import static palisade.Suite.fails;

import java.io.ByteArrayInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;

/** Seeded properties of the parsers of JSON, HTTP and events. */
final class ParserTests {
    private static final int ROUNDS = 2000;

    private final Random random = Suite.random();

    @SafeVarargs
    private <T> T pick(T... choices) {
        return choices[random.nextInt(choices.length)];
    }

    private String text() {
        var text = new StringBuilder();
        for (int i = random.nextInt(8); i > 0; i--) {
            text.appendCodePoint(pick(random.nextInt(128), 0x22, 0x5c, 0xf6, 0x2028, 0xffff, 0x1f512));
        }
        return text.toString();
    }

    private Object value(int depth) {
        var items = new ArrayList<>();
        var members = new LinkedHashMap<String, Object>();
        for (int i = depth == 0 ? 0 : random.nextInt(4); i > 0; i--) {
            items.add(value(depth - 1));
            members.put(text(), value(depth - 1));
        }
        return this.<Object>pick(items, members, text(), random.nextLong() >> 10, random.nextGaussian() * 1e-9,
                random.nextBoolean(), null);
    }

    private byte[] damaged(byte[] bytes) {
        var text = new StringBuilder(new String(bytes, ISO_8859_1));
        for (int i = random.nextInt(3); i >= 0; i--) {
            int at = random.nextInt(text.length() + 1);
            text.replace(at, at + random.nextInt(3), pick("", "\r", "\n", "\"", "\\", "\\u", "-", ":", ",", "[", "}",
                    "null", "99999999999999999999", String.valueOf((char) random.nextInt(256))));
        }
        return text.toString().getBytes(ISO_8859_1);
    }

    /** Gives a few bytes at a time, as a network may. */
    private InputStream trickle(byte[] bytes) {
        return new ByteArrayInputStream(bytes) {
            @Override
            public synchronized int read(byte[] buffer, int offset, int length) {
                return super.read(buffer, offset, Math.min(length, 1 + random.nextInt(9)));
            }

            @Override
            public synchronized int available() {
                return 0;
            }
        };
    }

    private static byte[] json(Object value) {
        return Json.write(new StringBuilder(), value).toString().getBytes(UTF_8);
    }

    void jsonIsReadAsItWasWrittenAndNotWhenItIsCutOff() {
        for (int i = 0; i < ROUNDS; i++) {
            var value = Arrays.asList(value(3));
            byte[] bytes = json(value);
            equal(Json.parse(bytes).value(), value);
            fails(Json.Mismatch.class, () -> Json.parse(Arrays.copyOf(bytes, random.nextInt(bytes.length))));
        }
    }

    void jsonFollowsItsGrammar() {
        equal(Json.parse(" {\"a\" : [ 0, -1.5E+2, \"\\u00F6\\ud83d\\udd12\\/\\b\\f\\n\\r\\t\" ] }\r\n").value(),
                Map.of("a", List.of(0L, -150.0, "\u00f6\ud83d\udd12/\b\f\n\r\t")));
        for (String wrong : List.of("", "01", "1.", ".5", "+1", "-", "1e", "NaN", "[1,]", "[,1]", "[1 2]", "{\"a\":1,}",
                "{a:1}", "{\"a\"}", "\"\n\"", "\"\\x\"", "\"\\u+123\"", "{}{}", "tru", "[".repeat(100_000))) {
            fails(Json.Mismatch.class, () -> Json.parse(wrong));
        }
        fails(Json.Mismatch.class, () -> Json.parse(new byte[] {'"', (byte) 0xff, '"'}));
        equal(Json.parse("\"18446744073709551615\"").digits(), -1L);
        fails(IllegalArgumentException.class, () -> Json.members("key", "half \ud83d"));
    }

    void aDamagedAnswerToAClaimIsAMismatchOrStillAboutThatClaim() {
        var claim = new Request("/v1/locks/acquire", "");
        claim.isClaim = true;
        claim.isPool = true;
        claim.key = "k";
        claim.ticket = 7;
        byte[] grant = ("{\"state\":\"granted\",\"ticket\":7,\"key\":\"k#1\",\"place\":1,\"fence\":\"k#1@2/2\","
                + "\"epoch\":\"2\",\"note\":{\"value_hex\":\"ff\"}}").getBytes(UTF_8);
        int refused = 0;
        for (int i = 0; i < 5 * ROUNDS; i++) {
            try {
                var body = Json.parse(damaged(grant));
                new Reply().read(claim, 200, body, 0);
                check(body.get("ticket").number() == 7 && body.get("key").text().startsWith("k#"), body.toString());
            } catch (Json.Mismatch e) {
                refused++;
            }
        }
        check(refused > 0 && refused < 5 * ROUNDS, "both outcomes occur");
    }

    private byte[] answer(String body) {
        var out = new StringBuilder(pick("", "HTTP/1.1 100 Continue\r\nContent-Length: 9\r\n\r\n"))
                .append(pick("HTTP/1.1 200 OK", "HTTP/1.1 200")).append("\r\nPalisade-ANSWER:  x \r\n");
        if (random.nextBoolean()) {
            return (out + "Content-Length: " + body.length() + "\r\n\r\n" + body).getBytes(ISO_8859_1);
        }
        out.append("Transfer-Encoding: Chunked\r\n\r\n");
        for (int at = 0; at < body.length();) {
            int size = 1 + random.nextInt(Math.min(30, body.length() - at));
            out.append(Integer.toHexString(size)).append(pick("", ";a=b")).append("\r\n")
                    .append(body, at, at + size).append("\r\n");
            at += size;
        }
        return (out + "0\r\n" + pick("", "Trailer: 1\r\n") + "\r\n").getBytes(ISO_8859_1);
    }

    private Response response(byte[] bytes) throws IOException {
        return new Response(Connection.newBuffer(), trickle(bytes));
    }

    void anHttpAnswerEndsExactlyWhereItsFramingSays() throws IOException {
        for (int i = 0; i < ROUNDS; i++) {
            byte[] body = new byte[random.nextInt(80)];
            random.nextBytes(body);
            byte[] bytes = answer(new String(body, ISO_8859_1));
            var in = trickle(Arrays.copyOf(bytes, bytes.length + 1));
            var buffer = Connection.newBuffer();
            var response = new Response(buffer, in);
            equal(List.of(response.status(), response.header("palisade-answer"), response.isLast()),
                    List.of(200, "x", false));
            equal(response.readAllBytes(), body);
            equal(buffer.length() + in.readAllBytes().length, 1);
            byte[] cut = Arrays.copyOf(bytes, random.nextInt(bytes.length));
            equal(fails(IOException.class, () -> response(cut).readAllBytes()).getClass(),
                    cut.length == 0 ? Response.HungUp.class : EOFException.class);
        }
    }

    void aDamagedHttpAnswerFailsOnlyAsIo() {
        int refused = 0;
        for (int i = 0; i < 5 * ROUNDS; i++) {
            try {
                response(damaged(answer("{}"))).readAllBytes();
            } catch (IOException e) {
                refused++;
            }
        }
        check(refused > 0 && refused < 5 * ROUNDS, "both outcomes occur");
    }

    private Response head(String headers) throws IOException {
        return response(("HTTP/1.1 503 No\r\n" + headers + "\r\n\r\nrest").getBytes(ISO_8859_1));
    }

    void httpHeadersAreBoundedAndUnambiguous() throws IOException {
        fails(ProtocolException.class, () -> response(new byte[] {21}));
        for (String wrong : List.of("A: " + "a".repeat(70_000), "Content-Length: 1\r\nContent-Length: 2",
                "Content-Length: -1", "Content-Length:", "Transfer-Encoding: gzip", "no colon",
                "A: b\r\n".repeat(1000))) {
            fails(IOException.class, () -> head(wrong));
        }
        check(head("Content-Length: 0\r\nConnection: Close").isLast() && head("A: b").isLast(), "no further request");
        equal(head("A: b").readAllBytes(), "rest".getBytes(UTF_8));
        for (var pause : Map.of("2", 2, "99999999999", 60, "-1", 0, "soon", 0, "Fri, 31 Dec 9999 23:59:59 GMT", 60,
                "Thu, 01 Jan 1970 00:00:00 GMT", 0).entrySet()) {
            equal(head("Retry-After: " + pause.getKey()).retryAfter(), pause.getValue() * Clock.SECOND);
        }
    }

    private List<EventReader.Message> events(byte[] bytes) {
        var reader = new EventReader(trickle(bytes));
        var read = new ArrayList<EventReader.Message>();
        fails(EOFException.class, () -> {
            while (true) {
                read.add(reader.next());
            }
        });
        return read;
    }

    void eventsAreReadWholeWithAnyEndOfLine() {
        for (int i = 0; i < ROUNDS; i++) {
            var sent = new ArrayList<EventReader.Message>();
            var stream = new StringBuilder();
            for (int n = random.nextInt(4); n >= 0; n--) {
                var event = new EventReader.Message("change", pick("", "01ee"), text().replace("\r", ""));
                sent.add(event);
                stream.append(pick("", ": comment\n", "id: without data\n\n", "retry\n")).append("event:change\n")
                        .append(event.id().isEmpty() ? "" : "id: 01ee\n")
                        .append("data: ").append(event.data().replace("\n", "\ndata: ")).append("\n\n");
            }
            byte[] bytes = stream.toString().replace("\n", pick("\n", "\r", "\r\n")).getBytes(UTF_8);
            equal(events(bytes), sent);
            var before = events(Arrays.copyOf(bytes, random.nextInt(bytes.length)));
            equal(before, sent.subList(0, before.size()));
            events(damaged(bytes));
        }
        var endless = new ByteArrayInputStream("data: a\n".repeat(50_000).getBytes(UTF_8));
        Suite.has(fails(IOException.class, new EventReader(endless)::next), "too large");
    }
}
