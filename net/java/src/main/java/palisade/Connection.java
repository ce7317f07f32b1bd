package palisade;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.SocketAddress;
import java.net.StandardProtocolFamily;
import java.net.StandardSocketOptions;
import java.nio.channels.Channels;
import java.nio.channels.SocketChannel;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import javax.net.ssl.SNIServerName;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.StandardConstants;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.impl.io.DefaultHttpRequestWriter;
import org.apache.hc.core5.http.impl.io.SessionInputBufferImpl;
import org.apache.hc.core5.http.impl.io.SessionOutputBufferImpl;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;

/**
 * Carries one HTTP/1.1 request at a time. The JDK's clients cannot be told to use a new connection, one address of a
 * name, or a Unix socket.
 */
final class Connection {
    private static final int BUFFER_BYTES = 8 << 10;
    private static final int LINE_BYTES_MAX = 64 << 10;
    /** The type of a host name among a certificate's alternative names. */
    private static final Integer DNS_NAME = 2;

    /** When the connection was last put aside. */
    long idleSince;

    private final Address address;
    private final SocketChannel channel;
    private final SessionInputBufferImpl received = newBuffer();
    private final SessionOutputBufferImpl unsent = new SessionOutputBufferImpl(BUFFER_BYTES, UTF_8.newEncoder());
    private InputStream input;
    private OutputStream output;

    Connection(Address address) throws IOException {
        this.address = address;
        channel = address.socket() != null ? SocketChannel.open(StandardProtocolFamily.UNIX) : SocketChannel.open();
    }

    static SessionInputBufferImpl newBuffer() {
        return new SessionInputBufferImpl(BUFFER_BYTES, LINE_BYTES_MAX);
    }

    void connect(SocketAddress to) throws IOException {
        channel.connect(to);
        if (address.socket() == null) {
            channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
        }
        input = Channels.newInputStream(channel);
        output = Channels.newOutputStream(channel);
    }

    void secure(SSLSocketFactory factory) throws IOException {
        String host = address.host().replaceAll("\\.$", "");
        var socket = (SSLSocket) factory.createSocket(channel.socket(), host, address.port(), true);
        var parameters = socket.getSSLParameters();
        // The JDK's check rejects a name with an underscore, and accepts a common name and partial wildcards.
        parameters.setEndpointIdentificationAlgorithm(address.isName() ? null : "HTTPS");
        // By default, the JDK sends no SNI for a name without a dot. SNIHostName would reject an underscore.
        var name = new SNIServerName(StandardConstants.SNI_HOST_NAME, host.getBytes(UTF_8)) { };
        parameters.setServerNames(address.isName() ? List.of(name) : List.of());
        socket.setSSLParameters(parameters);
        socket.startHandshake();
        if (address.isName()) {
            requireName(host, (X509Certificate) socket.getSession().getPeerCertificates()[0]);
        }
        input = socket.getInputStream();
        output = socket.getOutputStream();
    }

    private static void requireName(String host, X509Certificate certificate) throws SSLException {
        try {
            var names = certificate.getSubjectAlternativeNames();
            if (names == null || names.stream().noneMatch(
                    name -> DNS_NAME.equals(name.get(0)) && matches(host, (String) name.get(1)))) {
                throw new CertificateException("the certificate lacks " + host + " among its alternative names");
            }
        } catch (CertificateException e) {
            throw new SSLException(e.getMessage(), e);
        }
    }

    /** A wildcard stands for the whole first label of a name that has at least three (RFC 9525). */
    static boolean matches(String host, String certified) {
        int dot = host.indexOf('.');
        return certified.equalsIgnoreCase(host)
                || (dot > 0 && host.lastIndexOf('.') > dot && certified.equalsIgnoreCase("*" + host.substring(dot)));
    }

    /** Begins a request, to which the caller adds headers. */
    ClassicHttpRequest request(String method, String target) {
        var request = new BasicClassicHttpRequest(method, null, null, target);
        request.addHeader("Host", address.authority());
        return request;
    }

    Response roundTrip(ClassicHttpRequest head, byte[] body) throws IOException {
        try {
            new DefaultHttpRequestWriter().write(head, unsent, output);
            unsent.write(body, output);
            unsent.flush(output);
        } catch (HttpException e) {
            throw new IllegalArgumentException(e);
        } catch (IOException e) {
            // A server may refuse a request before it has read all of it, so an answer still counts.
        }
        return new Response(received, input);
    }

    /** Whether nothing has come after the answer. */
    boolean isDrained() {
        return !received.hasBufferedData();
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
