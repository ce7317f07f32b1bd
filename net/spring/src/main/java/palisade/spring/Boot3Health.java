package palisade.spring;

import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import palisade.Client;

/** The health indicator for Spring Boot 3. */
@ConditionalOnClass({HealthIndicator.class, ConditionalOnEnabledHealthIndicator.class})
final class Boot3Health {
    @Bean
    @ConditionalOnEnabledHealthIndicator("palisade")
    @ConditionalOnMissingBean(name = {"palisadeHealthIndicator", "palisadeHealthContributor"})
    HealthIndicator palisadeHealthIndicator(ObjectProvider<Client> clients, PalisadeProperties properties) {
        var probes = clients.stream().map(Probe::new).toList();
        return () -> probes.stream().flatMap(probe -> probe.problem(properties.prefix() + "health").stream())
                .findFirst().map(Health::down).orElseGet(Health::up).build();
    }
}
