package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.HighwaterException;
import java.time.Duration;
import org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Reports whether a node is ready, with the health types of Spring Boot 3. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass({HealthIndicator.class, ConditionalOnEnabledHealthIndicator.class})
final class Boot3HealthConfiguration {
  @Bean
  @ConditionalOnEnabledHealthIndicator("highwater")
  @ConditionalOnMissingBean(name = "highwaterHealthIndicator")
  HealthIndicator highwaterHealthIndicator(Client client) {
    return () -> {
      try {
        client.ping(Duration.ofSeconds(2));
        return Health.up().withDetail("leases", client.heldLeases()).build();
      } catch (HighwaterException e) {
        return Health.down(e).build();
      }
    };
  }
}
