package palisade.spring;

import io.opentelemetry.api.OpenTelemetry;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Fallback;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.util.StringUtils;
import palisade.Client;
import palisade.Telemetry;

/**
 * Creates a client if {@code palisade.url} is set, and a provider and a registry if their frameworks are present.
 * Nothing contacts the cluster at startup. The provider and the registry are fallbacks, so an application's own bean
 * takes precedence and can wrap them. {@code palisade.enabled=false} turns all of this off.
 */
@AutoConfiguration
@Conditional(UrlIsSet.class)
@EnableConfigurationProperties(PalisadeProperties.class)
@Import({Boot3Health.class, Boot4Health.class})
public final class PalisadeAutoConfiguration {
    private static final Log LOG = LogFactory.getLog(PalisadeAutoConfiguration.class);

    /** The complete settings of the client, and of the clients that the registry adds. */
    record Settings(Client.Builder builder) { }

    PalisadeAutoConfiguration() { }

    /** An application's own client may use another cluster, so the registry then gets no builder from here. */
    @Bean
    @ConditionalOnMissingBean({Client.class, Client.Builder.class})
    Client.Builder palisadeClientBuilder(PalisadeProperties properties) {
        return properties.builder();
    }

    /** The application's builder wins a conflict, because its other instances may be using that builder's cluster. */
    @Bean
    @ConditionalOnMissingBean(Client.class)
    Settings palisadeSettings(Client.Builder builder, PalisadeProperties properties, Environment environment,
            ObjectProvider<PalisadeClientCustomizer> customizers) {
        var overridden = builder.fillFrom(properties.builder(name -> isSet(environment, name)));
        if (!overridden.isEmpty()) {
            LOG.warn("the Client.Builder bean overrides the palisade.* properties for " + overridden
                    + "; hint: keep each setting in one place");
        }
        if (isSet(environment, "token") && isSet(environment, "token-file")) {
            LOG.warn("palisade.token-file overrides palisade.token; hint: set only one of them");
        }
        customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
        return new Settings(builder);
    }

    @Bean
    @ConditionalOnMissingBean
    Client palisadeClient(Settings settings) {
        return settings.builder.build();
    }

    @Bean
    @ConditionalOnMissingBean(Settings.class)
    SmartInitializingSingleton palisadeUnusedProperties(Environment environment) {
        var names = Stream.of("ttl", "owner", "cluster-id", "token", "token-file", "authorities", "tied", "close-grace")
                .filter(name -> isSet(environment, name)).map(name -> ", palisade." + name).toList();
        return () -> LOG.warn("the application has its own Client bean, so the adapter does not apply palisade.url"
                + String.join("", names) + "; hint: replace the bean with a PalisadeClientCustomizer");
    }

    private static boolean isSet(Environment environment, String name) {
        return StringUtils.hasText(Binder.get(environment).bind("palisade." + name, String.class).orElse(""));
    }

    @Bean
    SmartInitializingSingleton palisadeShutdownOrder(ConfigurableListableBeanFactory beans) {
        return () -> {
            var needed = new ArrayList<>(List.of("palisadeLockProvider", "palisadeLockRegistry"));
            needed.addAll(List.of(beans.getBeanNamesForType(Client.class, false, false)));
            needed.forEach(name -> ShutdownOrder.destroyAfterExecutors(beans, name));
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(OpenTelemetry.class)
    static class Tracing {
        @Bean
        PalisadeClientCustomizer palisadeTelemetry(ObjectProvider<OpenTelemetry> instances) {
            return builder -> instances.ifUnique(
                    instance -> builder.fillFrom(Client.builder().telemetry(Telemetry.of(instance))));
        }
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
                ObjectProvider<Settings> settings, ObjectProvider<Client.Builder> builder) {
            var overflow = settings.stream().map(Settings::builder).findAny().orElseGet(builder::getIfUnique);
            var registry = new PalisadeLockRegistry(client, properties.prefix(), overflow);
            registry.setDefaultLockTtl(properties.defaultLockTtl());
            return registry;
        }
    }
}
