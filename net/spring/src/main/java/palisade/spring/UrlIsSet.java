package palisade.spring;

import org.apache.commons.logging.LogFactory;
import org.springframework.boot.autoconfigure.condition.ConditionOutcome;
import org.springframework.boot.autoconfigure.condition.SpringBootCondition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.type.AnnotatedTypeMetadata;

/**
 * Matches if {@code palisade.url} is set, unless the adapter is turned off. {@code ConditionalOnProperty} would miss a
 * YAML list.
 */
final class UrlIsSet extends SpringBootCondition {
    @Override
    public ConditionOutcome getMatchOutcome(ConditionContext context, AnnotatedTypeMetadata metadata) {
        var environment = context.getEnvironment();
        if (!environment.getProperty("palisade.enabled", Boolean.class, true)) {
            return ConditionOutcome.noMatch("palisade.enabled is false");
        }
        if (environment.getProperty("palisade.url") != null || environment.getProperty("palisade.url[0]") != null) {
            return ConditionOutcome.match("palisade.url is set");
        }
        // Spring reports a missing bean without the reason.
        LogFactory.getLog(PalisadeAutoConfiguration.class).warn("no Palisade beans are created, because palisade.url "
                + "is not set; hint: set it to the URL of the cluster's HTTP API");
        return ConditionOutcome.noMatch("palisade.url is not set");
    }
}
