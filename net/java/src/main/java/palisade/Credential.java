package palisade;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** A fixed value, or the last good content of a file. */
final class Credential<T> {
    /** A pipe can be read only once, so all clients of the process share what it has given. */
    private static final Map<List<Object>, String> PIPES = new HashMap<>();

    private final Path file;
    private final Function<String, T> parse;
    private final Consumer<String> warn;
    private String text;
    private T value;
    private boolean isFailing;

    Credential(T fixed) {
        file = null;
        parse = null;
        warn = null;
        value = fixed;
    }

    Credential(Path file, Function<String, T> parse, Consumer<String> warn) {
        this.file = file;
        this.parse = parse;
        this.warn = warn;
        try {
            var there = Files.readAttributes(file, BasicFileAttributes.class);
            text = there.isOther() ? readPipe(Arrays.asList(file, there.fileKey())) : read();
            value = parse.apply(text);
        } catch (IOException e) {
            throw new IllegalArgumentException("cannot read " + Failure.quoted(file) + ": "
                    + Failure.unhinted(e.toString()), e);
        } catch (IllegalArgumentException e) {
            throw new IllegalArgumentException("cannot use " + Failure.quoted(file) + ": " + e.getMessage(), e);
        }
    }

    /** Compares the content of the file, because a swapped link or a copy may keep its time and size. */
    synchronized T get() {
        try {
            String present = file != null && Files.isRegularFile(file) ? read() : text;
            if (present != null && !present.equals(text)) {
                value = parse.apply(present);
                text = present;
            }
            isFailing = false;
        } catch (IOException | IllegalArgumentException e) {
            if (!isFailing) {
                warn.accept("cannot reload " + Failure.quoted(file) + ", using its previous content: "
                        + (e instanceof IOException ? Failure.unhinted(e.toString()) : e.getMessage()));
            }
            isFailing = true;
        }
        return value;
    }

    private String readPipe(List<Object> identity) throws IOException {
        synchronized (PIPES) {
            if (PIPES.getOrDefault(identity, "").isEmpty()) {
                PIPES.put(identity, read());
            }
            return PIPES.get(identity);
        }
    }

    private String read() throws IOException {
        try {
            String saved = Files.readString(file);
            // UTF-16 without a byte order mark is valid UTF-8 with many zeros.
            if (saved.contains("\0")) {
                throw new CharacterCodingException();
            }
            return saved;
        } catch (CharacterCodingException e) {
            throw new IllegalArgumentException("the file is not UTF-8 text; hint: save the file as UTF-8", e);
        }
    }

    /** Removes what editors and shells leave around a value. */
    static String trim(String text) {
        return text == null ? "" : text.replace("\ufeff", "").strip();
    }

    static String token(String text) {
        String token = trim(text);
        if (token.isEmpty() || token.chars().anyMatch(c -> c <= ' ' || c > '~')) {
            throw new IllegalArgumentException("a token must be one word of printable ASCII");
        }
        return token;
    }

    static Credential<String> tokenIn(Path file, boolean mayBeOpen, Consumer<String> warn) {
        return new Credential<>(file, text -> {
            if (!mayBeOpen && isLeftOpen(file)) {
                throw new IllegalArgumentException("other users can access the file; hint: run `chmod 600` on the "
                        + "file, and replace the token if others may have read it. In Kubernetes, set "
                        + "`defaultMode: 0440` and `fsGroup`. To accept the file, set PALISADE_OPEN_SECRETS=yes");
            }
            return token(text);
        }, warn);
    }

    static SSLSocketFactory authorities(String text) {
        String advice = "the file has no valid certificate; hint: use a PEM file such as the cluster's ca.crt";
        try {
            var store = KeyStore.getInstance(KeyStore.getDefaultType());
            store.load(null, null);
            var pem = new ByteArrayInputStream(trim(text).getBytes(StandardCharsets.UTF_8));
            for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
                store.setCertificateEntry(String.valueOf(store.size()), certificate);
            }
            if (store.size() == 0) {
                throw new IllegalArgumentException(advice);
            }
            var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
            trust.init(store);
            var context = SSLContext.getInstance("TLS");
            context.init(null, trust.getTrustManagers(), null);
            return context.getSocketFactory();
        } catch (GeneralSecurityException | IOException e) {
            throw new IllegalArgumentException(advice, e);
        }
    }

    /**
     * Whether the command line would refuse a secret for its mode. Platforms mount secrets readable for all where only
     * one program can see them, so a file that this user cannot change is accepted.
     */
    private static boolean isLeftOpen(Path file) {
        try {
            int mode = (Integer) Files.getAttribute(file, "unix:mode");
            boolean isRoots = Files.getAttribute(file, "unix:uid").equals(0);
            boolean isExposed = (mode & 0037) != 0 || ((mode & 0040) != 0 && !isRoots);
            boolean isGiven = (mode & 0200) == 0 || !Files.isWritable(file);
            return isExposed && ((mode & 0022) != 0 || !isGiven) && Files.isRegularFile(file)
                    && !isOnReadOnlyMount(file);
        } catch (IOException | UnsupportedOperationException | IllegalArgumentException e) {
            return false;
        }
    }

    /** The JDK misses a bind mount within one device, which this {@code chown} reveals. The owner stays the same. */
    private static boolean isOnReadOnlyMount(Path file) throws IOException {
        try {
            if (Files.getFileStore(file).isReadOnly()) {
                return true;
            }
            Files.setAttribute(file, "unix:uid", -1);
            return false;
        } catch (FileSystemException e) {
            return "Read-only file system".equals(e.getReason());
        }
    }
}
