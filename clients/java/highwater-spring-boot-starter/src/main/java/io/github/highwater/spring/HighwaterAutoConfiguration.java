package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.ClientListener;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.env.Environment;

/**
 * Provides a {@link Client} and a {@link LeaseTemplate}, fences the databases, and adds metrics and
 * a health indicator if their libraries are present.
 *
 * <p>The provided client sends its events to every {@link ClientListener} bean. It is not created
 * if the application has its own {@code Client} bean, such as a test client.
 */
@AutoConfiguration
@EnableConfigurationProperties(HighwaterProperties.class)
@Import({
  MetricsConfiguration.class,
  Boot3HealthConfiguration.class,
  Boot4HealthConfiguration.class
})
public final class HighwaterAutoConfiguration {
  HighwaterAutoConfiguration() {}

  @Bean
  @ConditionalOnMissingBean
  Client highwaterClient(
      HighwaterProperties properties,
      ObjectProvider<ClientListener> listeners,
      ObjectProvider<SslBundles> bundles) {
    // Listeners are looked up for each event, so that they can depend on the client.
    return properties.build(
        Client.builder()
            .listener(
                event -> listeners.orderedStream().forEach(listener -> listener.onEvent(event))),
        bundles::getIfAvailable);
  }

  @Bean
  @Lazy(false) // reports bad settings at startup, even with lazy initialization
  LeaseTemplate highwaterLeaseTemplate(
      Client client, FencingPostProcessor fencing, ClientCloser closer) {
    return new LeaseTemplate(client, fencing.coverage(), closer);
  }

  @Bean
  @Lazy(false)
  GuardCheck highwaterGuardCheck(
      ConfigurableListableBeanFactory beans, FencingPostProcessor fencing) {
    return new GuardCheck(beans, fencing.coverage());
  }

  @Bean
  static ClientCloser highwaterClientCloser() {
    return new ClientCloser();
  }

  @Bean
  static FencingPostProcessor highwaterFencingPostProcessor(
      Environment environment, ConfigurableListableBeanFactory beans) {
    // Bind the settings here, because post-processors are created before the properties bean.
    return new FencingPostProcessor(
        new Coverage(
            beans,
            Binder.get(environment)
                .bindOrCreate("highwater.transactions", HighwaterProperties.Transactions.class)));
  }
}
