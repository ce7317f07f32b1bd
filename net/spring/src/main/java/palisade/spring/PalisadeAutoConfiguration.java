package palisade.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Fallback;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.TaskScheduler;
import palisade.Client;

/**
 * Creates a client if {@code palisade.url} is set, and a provider and a registry if their frameworks are present.
 * Nothing contacts the cluster at startup. The provider and the registry are fallbacks, so an application's own bean
 * takes precedence and can wrap them.
 */
@AutoConfiguration
@Conditional(UrlIsSet.class)
@EnableConfigurationProperties(PalisadeProperties.class)
public final class PalisadeAutoConfiguration {
    PalisadeAutoConfiguration() { }

    /** An application's own client may use another cluster, so the registry then gets no builder from here. */
    @Bean
    @ConditionalOnMissingBean({Client.class, Client.Builder.class})
    Client.Builder palisadeClientBuilder(PalisadeProperties properties) {
        return properties.builder();
    }

    @Bean
    @ConditionalOnMissingBean
    Client palisadeClient(Client.Builder builder) {
        return builder.build();
    }

    /** An executor can wait for its tasks while it is destroyed. Their locks must work until then. */
    @Bean
    SmartInitializingSingleton palisadeShutdownOrder(ConfigurableListableBeanFactory beans) {
        return () -> {
            var needed = new ArrayList<>(List.of("palisadeLockProvider", "palisadeLockRegistry"));
            needed.addAll(List.of(beans.getBeanNamesForType(Client.class, false, false)));
            for (var type : List.of(Executor.class, TaskScheduler.class)) {
                for (String executor : beans.getBeanNamesForType(type, false, false)) {
                    needed.forEach(name -> beans.registerDependentBean(name, executor));
                }
            }
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(ExtensibleLockProvider.class)
    static class ShedLock {
        @Bean
        @Fallback
        @ConditionalOnMissingBean
        PalisadeLockProvider palisadeLockProvider(Client client, PalisadeProperties properties) {
            return new PalisadeLockProvider(client, properties.prefix());
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(LockRegistry.class)
    static class Integration {
        @Bean
        @Fallback
        @ConditionalOnMissingBean
        PalisadeLockRegistry palisadeLockRegistry(Client client, PalisadeProperties properties,
                ObjectProvider<Client.Builder> builder) {
            return new PalisadeLockRegistry(client, properties.prefix(), builder.getIfUnique());
        }
    }
}
