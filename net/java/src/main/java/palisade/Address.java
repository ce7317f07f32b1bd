package palisade;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/**
 * One entry of the list of URLs.
 *
 * @param authority what requests send as their Host
 * @param prefix what the path of a request is added to
 * @param socket the path of a Unix socket, or null
 * @param ip the host if that is an IP address, or null
 */
record Address(boolean isSecure, String authority, String prefix, String socket, String host, InetAddress ip,
        int port) {
    private static final String DEFAULT = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703";
    private static final Pattern URL = Pattern.compile(
            "(?i)(?:(https?)://)?(([\\w.-]+|\\[[0-9a-f.]*:[0-9a-f:.]*(?:%25[\\w.-]+)?])(?::(\\d{1,5}))?)"
            + "(/[\\w.~%/+=:-]*)?");
    private static final Pattern IPV4 = Pattern.compile("((25[0-5]|2[0-4]\\d|1?\\d?\\d)(\\.(?!$)|$)){4}");

    static List<Address> parseAll(String list) {
        var addresses = new ArrayList<Address>();
        for (String entry : (list.isEmpty() ? DEFAULT : list).split(",")) {
            String typed = Credential.trim(entry);
            if (!typed.isEmpty()) {
                addresses.add(parse(typed));
            }
        }
        if (addresses.isEmpty()) {
            throw new IllegalArgumentException(
                    "the list of URLs " + Failure.quoted(list)
                            + " is empty; hint: pass a URL such as http://127.0.0.1:7701");
        }
        return addresses;
    }

    private static Address parse(String typed) {
        if (typed.regionMatches(true, 0, "unix:", 0, 5)) {
            String path = typed.substring(5).replaceAll("^//|/+$", "");
            if (path.isEmpty() || path.contains("\0")) {
                throw invalid(typed);
            }
            return new Address(false, "localhost", "", path, null, null, 0);
        }
        var parts = URL.matcher(typed);
        if (!parts.matches()) {
            throw invalid(typed);
        }
        boolean isSecure = "https".equalsIgnoreCase(parts.group(1));
        int port = parts.group(4) != null ? Integer.parseInt(parts.group(4)) : isSecure ? 443 : 80;
        if (port > 65_535) {
            throw invalid(typed);
        }
        String host = parts.group(3).replace("%25", "%");
        InetAddress ip;
        try {
            ip = host.startsWith("[") || IPV4.matcher(host).matches() ? InetAddress.getByName(host) : null;
        } catch (UnknownHostException e) {
            throw invalid(typed);
        }
        // The zone of an IPv6 address has a meaning only on this host.
        String authority = parts.group(2).replaceAll("%[^]]*", "");
        String prefix = parts.group(5) == null ? "" : parts.group(5).replaceAll("/+$", "");
        return new Address(isSecure, authority, prefix, null, host.replaceAll("%.*|[\\[\\]]", ""), ip, port);
    }

    private static IllegalArgumentException invalid(String typed) {
        // What comes before an @ may be a password.
        String shown = typed.contains("@") ? "..." + typed.substring(typed.lastIndexOf('@')) : typed;
        return new IllegalArgumentException("invalid URL " + Failure.quoted(shown) + "; "
                + "hint: use http://HOST:PORT, https://HOST:PORT or unix:/PATH, and separate URLs with commas");
    }

    /** Whether the host has to be looked up. */
    boolean isName() {
        return socket == null && ip == null;
    }

    /** Whether nobody on a network can read along. */
    boolean isPrivate() {
        return isSecure || socket != null || (ip != null ? ip.isLoopbackAddress() : host.equalsIgnoreCase("localhost"));
    }

    @Override
    public String toString() {
        return Failure.unhinted(
                socket != null ? "unix:" + socket : (isSecure ? "https://" : "http://") + authority + prefix);
    }
}
