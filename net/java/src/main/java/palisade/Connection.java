package palisade;

import java.io.BufferedInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.SocketAddress;
import java.net.StandardProtocolFamily;
import java.net.StandardSocketOptions;
import java.nio.channels.Channels;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.List;
import javax.net.ssl.SNIServerName;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.StandardConstants;

/**
 * Carries one HTTP/1.1 request at a time. The JDK's clients cannot be told to use a new connection, one address of a
 * name, or a Unix socket.
 */
final class Connection {
    /** When the connection was last put aside. */
    long idleSince;

    private final Address address;
    private final SocketChannel channel;
    private Input input;
    private OutputStream output;

    private static final class Input extends BufferedInputStream {
        Input(InputStream in) {
            super(in);
        }

        /** Headers are read byte by byte and by one thread, and the inherited method takes a lock for each byte. */
        @Override
        public int read() throws IOException {
            return isEmpty() ? super.read() : buf[pos++] & 0xff;
        }

        boolean isEmpty() {
            return pos == count;
        }
    }

    /** The connection was closed before the first byte of an answer. */
    static final class HungUp extends IOException {
        private static final long serialVersionUID = 1;

        HungUp(IOException cause) {
            super("the connection closed without a response", cause);
        }
    }

    Connection(Address address) throws IOException {
        this.address = address;
        channel = address.socket() != null ? SocketChannel.open(StandardProtocolFamily.UNIX) : SocketChannel.open();
    }

    void connect(SocketAddress to) throws IOException {
        channel.connect(to);
        if (address.socket() == null) {
            channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        }
        input = new Input(Channels.newInputStream(channel));
        output = Channels.newOutputStream(channel);
    }

    void secure(SSLSocketFactory factory) throws IOException {
        var socket = (SSLSocket) factory.createSocket(channel.socket(), address.host(), address.port(), true);
        var parameters = socket.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        parameters.setServerNames(serverNames());
        socket.setSSLParameters(parameters);
        socket.startHandshake();
        input = new Input(socket.getInputStream());
        output = socket.getOutputStream();
    }

    /** By default, the JDK sends no SNI for a name without a dot. */
    private List<SNIServerName> serverNames() {
        if (!address.isName()) {
            return List.of();
        }
        byte[] name = address.host().replaceAll("\\.$", "").getBytes(StandardCharsets.US_ASCII);
        // SNIHostName would reject a name with an underscore.
        return List.of(new SNIServerName(StandardConstants.SNI_HOST_NAME, name) { });
    }

    Response roundTrip(byte[] request) throws IOException {
        IOException unwritten = null;
        try {
            output.write(request);
        } catch (IOException e) {
            // A server may refuse a request before it has read all of it, so an answer still counts.
            unwritten = e;
        }
        int first;
        try {
            input.mark(1);
            first = input.read();
            input.reset();
        } catch (IOException e) {
            throw new HungUp(e);
        }
        if (first < 0) {
            throw new HungUp(unwritten);
        }
        return new Response(input);
    }

    /** Whether nothing has come after the answer. */
    boolean isDrained() {
        return input.isEmpty();
    }

    /** Does not block, and ends the I/O of another thread. */
    void close() {
        try {
            channel.close();
        } catch (IOException e) {
            return; // The descriptor is gone in any case.
        }
    }
}
