package palisade.spring;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.Objects;
import java.util.regex.Pattern;
import org.springframework.util.Assert;

/** Maps an application's names to keys. All instances must agree on this mapping, so it can never change. */
final class Keys {
    private static final int KEY_BYTES_MAX = 512;
    private static final String HASHED = "sha256:";
    /** Explicit ranges, because Unicode's categories differ between versions of Java. */
    private static final Pattern REJECTED = Pattern.compile(
            "[\\x00-\\x1f\\x7f-\\x9f\\u061c\\u200e\\u200f\\u2028-\\u202e\\u2066-\\u2069\\x{d800}-\\x{dfff}]");

    final String prefix;

    Keys(String applicationPrefix, String kind) {
        prefix = Objects.requireNonNull(applicationPrefix, "prefix") + kind;
        Assert.isTrue(isValid(hashed("")),
                () -> "the key prefix `" + applicationPrefix + "` is too long or contains control characters");
    }

    String of(Object name) {
        Assert.notNull(name, "the name of a lock cannot be null");
        String text = name.toString();
        if (!(name instanceof String)
                && text.equals(name.getClass().getName() + "@" + Integer.toHexString(name.hashCode()))) {
            throw new IllegalArgumentException("cannot lock `" + text + "`: other processes would use another name; "
                    + "hint: pass a string, or override toString()");
        }
        String key = prefix + text;
        return isValid(key) && !text.startsWith(HASHED) ? key : hashed(text);
    }

    private static boolean isValid(String key) {
        return key.getBytes(StandardCharsets.UTF_8).length <= KEY_BYTES_MAX && !REJECTED.matcher(key).find();
    }

    private String hashed(String text) {
        // A charset would encode all unpaired surrogates alike.
        var units = ByteBuffer.allocate(2 * text.length());
        units.asCharBuffer().put(text);
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest(units.array());
            return prefix + HASHED + HexFormat.of().formatHex(hash);
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException(e);
        }
    }
}
