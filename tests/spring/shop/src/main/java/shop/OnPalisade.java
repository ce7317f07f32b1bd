package shop;

import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.leader.Candidate;
import palisade.spring.PalisadeLeaderInitiator;
import palisade.spring.PalisadeLockRegistry;

/** Replaces OnPostgres in the build for Palisade. The other beans are configured automatically. */
@Configuration
class OnPalisade {
    @Bean
    PalisadeLeaderInitiator leaderInitiator(PalisadeLockRegistry locks, Candidate candidate) {
        return new PalisadeLeaderInitiator(locks, candidate);
    }
}
