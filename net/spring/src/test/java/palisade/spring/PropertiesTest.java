package palisade.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import palisade.Client;

/** The ways in which people write, misspell and omit the properties. */
final class PropertiesTest extends NodeTest {
    private final String url = cluster.url();
    private final Map<String, Object> list = Map.of("palisade.url[0]", url, "palisade.url[1]", url + "/");

    private PalisadeProperties bound(Map<String, Object> file, Map<String, Object> variables) {
        var application = application(file);
        application.getEnvironment().getPropertySources()
                .addFirst(new SystemEnvironmentPropertySource("systemEnvironment", variables));
        application.refresh();
        assertTrue(application.containsBean("palisadeLockRegistry"));
        return application.getBean(PalisadeProperties.class);
    }

    @Test
    void urlsAreAListOrSeparatedByCommas() {
        assertEquals(List.of(url, url + "/"), bound(list, Map.of()).url());
        assertEquals(List.of(url, url + "/"), bound(Map.of("palisade.url", url + ", " + url + "/"), Map.of()).url());
    }

    @Test
    void theEnvironmentOverridesAListAndMayHaveOtherVariables() {
        assertEquals(List.of(url), bound(list, Map.of("PALISADE_URL", url, "PALISADE_SERVICE_PORT", "1")).url());
    }

    @Test
    void aTtlWithoutAUnitIsInSeconds() {
        assertEquals(Duration.ofMinutes(10), bound(Map.of("palisade.url", url, "palisade.ttl", 600), Map.of()).ttl());
    }

    @Test
    void theCloseGraceIsInSecondsAndReachesTheClient() {
        var builder = bound(Map.of("palisade.url", url, "palisade.close-grace", 20), Map.of()).builder();
        assertEquals(List.of(), Client.builder().closeGrace(Duration.ofSeconds(20)).fillFrom(builder));
        assertEquals(List.of("closeGrace"), Client.builder().closeGrace(Duration.ZERO).fillFrom(builder));
    }

    @Test
    void aMisspelledPropertyStopsTheStart() {
        var application = application(Map.of("palisade.url", url, "palisade.prefx", prefix));
        var failure = assertThrows(RuntimeException.class, application::refresh);
        assertTrue(NestedExceptionUtils.getMostSpecificCause(failure).getMessage().contains("palisade.prefx"));
    }

    @Test
    void aMissingUrlIsLogged() {
        application(Map.of("palisade.urls", url)).refresh();
        assertEquals(1, warningsWith("palisade.url is not set"));
    }

    @Test
    void theAdapterCanBeTurnedOffSilently() {
        var application = application(Map.of("palisade.url", "", "palisade.enabled", "false"));
        application.refresh();
        assertEquals(Map.of(), application.getBeansOfType(Client.class));
        assertTrue(bound(Map.of("palisade.url", url, "palisade.enabled", "true"), Map.of()).enabled());
        assertEquals(0, warningsWith(""));
    }

    @Test
    void theDefaultTtlAppliesToCallsWithoutOne() throws Exception {
        var application = application(
                Map.of("palisade.url", url, "palisade.prefix", prefix, "palisade.default-lock-ttl", "1ms"));
        application.refresh();
        application.getBean(PalisadeLockRegistry.class).obtain("a").lock();
        registry().executeLocked("a", () -> { });
    }

    @Test
    void propertiesCompleteABuilderBeanAndCustomizersComeLast() throws Exception {
        var application = application(Map.of("palisade.url", url + "/other", "palisade.prefix", prefix,
                "palisade.ttl", "5m", "palisade.owner", "property"));
        application.registerBean(Client.Builder.class, () -> Client.builder().url(url));
        application.registerBean(PalisadeClientCustomizer.class, () -> builder -> builder.owner("customizer"));
        application.refresh();
        var lock = application.getBean(PalisadeLockRegistry.class).obtain("a");
        lock.lock();
        assertTrue(lock.grant().remaining().toMinutes() > 1);
        assertEquals("customizer", client.describe(lockKey("a")).holders().get(0).owner());
        lock.unlock();
        assertEquals(1, warningsWith("properties for [url]"));
    }

    @Test
    void aBuilderTakesEachMissingSettingAndKeepsItsOwnFormOfTheToken() {
        var all = new PalisadeProperties(List.of(url), prefix, HOUR, "a", "1", "a", null, "a", true).builder();
        var other = new PalisadeProperties(List.of("b"), prefix, HOUR.dividedBy(2), "b", "2", null, "b", "b", false);
        var builder = Client.builder();
        assertEquals(List.of(), builder.fillFrom(other.builder()));
        assertEquals(List.of("url", "clusterId", "ttl", "owner", "tied", "token", "authorities"),
                builder.fillFrom(all));
        assertEquals(List.of(), builder.fillFrom(other.builder()));
    }

    @Test
    void propertiesThatAClientBeanBypassesAreLogged() {
        var application = application(Map.of("palisade.url", url, "palisade.clusterId", "1".repeat(32)));
        application.registerBean(Client.class, cluster::client);
        application.refresh();
        assertEquals(1, warningsWith("does not apply palisade.url, palisade.cluster-id"));
    }
}
