package palisade.spring;

import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.function.Predicate;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.util.Assert;
import org.springframework.util.StringUtils;
import palisade.Client;

/**
 * The {@code palisade.*} properties. An unknown property is an error, because an instance with a misspelled prefix
 * property would not exclude the other instances.
 *
 * @param url the URLs of the cluster's HTTP API, as a list or separated by commas
 * @param prefix the start of all keys. Applications with the same prefix share their locks
 * @param ttl how long registry locks and leaderships last after the last renewal. The default unit is seconds
 * @param owner the name that other clients see for this instance
 * @param clusterId the ID of the only cluster that the client may use
 * @param token the bearer token, unless there is a token file
 * @param tokenFile the path of a file that contains the bearer token
 * @param authorities the path of a CA file in PEM format
 * @param tied whether a proxy on this host frees the locks as soon as the process ends
 * @param enabled whether the adapter creates its beans
 * @param defaultLockTtl the TTL of a registry lock whose caller passes none, or null. The default unit is seconds
 * @param closeGrace how long a shutdown lets registry locks finish, or null for 5 s. The default unit is seconds
 */
@ConfigurationProperties(prefix = "palisade", ignoreUnknownFields = false)
public record PalisadeProperties(@DefaultValue List<String> url, @DefaultValue("spring/") String prefix,
        @DefaultValue("10s") @DurationUnit(ChronoUnit.SECONDS) Duration ttl,
        String owner, String clusterId, String token, String tokenFile, String authorities, boolean tied,
        @DefaultValue("true") boolean enabled, @DurationUnit(ChronoUnit.SECONDS) Duration defaultLockTtl,
        @DurationUnit(ChronoUnit.SECONDS) Duration closeGrace) {
    /** Creates the properties. */
    @ConstructorBinding
    public PalisadeProperties { }

    /** Creates the properties of an enabled adapter whose locks have no default TTL. */
    public PalisadeProperties(List<String> url, String prefix, Duration ttl, String owner, String clusterId,
            String token, String tokenFile, String authorities, boolean tied) {
        this(url, prefix, ttl, owner, clusterId, token, tokenFile, authorities, tied, true, null, null);
    }

    /** Returns a new builder with these settings. */
    public Client.Builder builder() {
        // The client would fall back to a development cluster on this host.
        Assert.hasText(String.join(",", url), "palisade.url is empty; "
                + "hint: set it to the URL of the cluster's HTTP API, or set palisade.enabled=false");
        return builder(name -> true);
    }

    /** Leaves out the defaults of the properties that are not set. */
    Client.Builder builder(Predicate<String> isSet) {
        var builder = Client.builder();
        if (!url.isEmpty()) {
            builder.url(String.join(",", url));
        }
        if (isSet.test("ttl")) {
            builder.ttl(ttl);
        }
        if (closeGrace != null) {
            builder.closeGrace(closeGrace);
        }
        if (isSet.test("tied")) {
            builder.tied(tied);
        }
        if (StringUtils.hasText(clusterId)) {
            builder.clusterId(clusterId);
        }
        if (StringUtils.hasText(owner)) {
            builder.owner(owner);
        }
        if (StringUtils.hasText(tokenFile)) {
            builder.tokenFile(Path.of(tokenFile));
        } else if (StringUtils.hasText(token)) {
            builder.token(token);
        }
        if (StringUtils.hasText(authorities)) {
            builder.authorities(Path.of(authorities));
        }
        return builder;
    }

    /** Leaves out the token. */
    @Override
    public String toString() {
        return "PalisadeProperties[url=" + url + ", prefix=" + prefix + "]";
    }
}
