package shop;

import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.integration.jdbc.lock.DefaultLockRepository;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.integration.jdbc.lock.LockRepository;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.jdbc.core.JdbcTemplate;

/** The frameworks' JDBC providers, with the settings that their manuals recommend. */
@Configuration
class OnPostgres {
    @Bean
    LockProvider lockProvider(JdbcTemplate template) {
        return new JdbcTemplateLockProvider(
                JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(template).usingDbTime().build());
    }

    @Bean
    DefaultLockRepository lockRepository(DataSource source) {
        var repository = new DefaultLockRepository(source);
        repository.setInsertQuery(repository.getInsertQuery() + " ON CONFLICT DO NOTHING");
        return repository;
    }

    @Bean
    JdbcLockRegistry lockRegistry(LockRepository repository) {
        return new JdbcLockRegistry(repository);
    }

    @Bean
    LockRegistryLeaderInitiator leaderInitiator(JdbcLockRegistry locks, Candidate candidate) {
        return new LockRegistryLeaderInitiator(locks, candidate);
    }
}
