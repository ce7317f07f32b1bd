package palisade.spring;

import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import palisade.Client;

/** The health indicator for Spring Boot 4, which has the same types as Boot 3 in other packages. */
@ConditionalOnClass({HealthIndicator.class, ConditionalOnEnabledHealthIndicator.class})
final class Boot4Health {
    @Bean
    @ConditionalOnEnabledHealthIndicator("palisade")
    @ConditionalOnMissingBean(name = {"palisadeHealthIndicator", "palisadeHealthContributor"})
    HealthIndicator palisadeHealthIndicator(ObjectProvider<Client> clients, PalisadeProperties properties) {
        var probes = clients.stream().map(Probe::new).toList();
        return () -> probes.stream().flatMap(probe -> probe.problem(properties.prefix() + "health").stream())
                .findFirst().map(Health::down).orElseGet(Health::up).build();
    }
}
