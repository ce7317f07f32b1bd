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
}
