package palisade.spring;

import org.springframework.boot.autoconfigure.condition.ConditionOutcome;
import org.springframework.boot.autoconfigure.condition.SpringBootCondition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.type.AnnotatedTypeMetadata;

/**
 * Matches if {@code palisade.url} is set. {@code ConditionalOnProperty} would miss a YAML list. The condition is on
 * each bean, because only then does Spring Boot give it as the reason for a missing bean.
 */
final class UrlIsSet extends SpringBootCondition {
    @Override
    public ConditionOutcome getMatchOutcome(ConditionContext context, AnnotatedTypeMetadata metadata) {
        var environment = context.getEnvironment();
        return environment.getProperty("palisade.url") != null || environment.getProperty("palisade.url[0]") != null
                ? ConditionOutcome.match("palisade.url is set") : ConditionOutcome.noMatch("palisade.url is not set");
    }
}
