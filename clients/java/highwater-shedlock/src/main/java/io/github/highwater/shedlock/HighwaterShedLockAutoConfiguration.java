package io.github.highwater.shedlock;

import io.github.highwater.spring.HighwaterAutoConfiguration;
import io.github.highwater.spring.HighwaterProperties;
import io.github.highwater.spring.LeaseTemplate;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;

/**
 * Provides a {@link HighwaterLockProvider}, unless the application defines its own {@link
 * LockProvider}.
 */
@AutoConfiguration(after = HighwaterAutoConfiguration.class)
@ConditionalOnMissingBean(LockProvider.class)
public final class HighwaterShedLockAutoConfiguration {
  HighwaterShedLockAutoConfiguration() {}

  // The empty destroyMethod keeps Spring from closing the provider at shutdown. Spring may destroy
  // a scheduler after this bean, and its running jobs still need the provider.
  @Bean(destroyMethod = "")
  @Lazy(false)
  HighwaterLockProvider highwaterLockProvider(
      LeaseTemplate leases, HighwaterProperties properties) {
    return new HighwaterLockProvider(leases, properties.shedlock().leaseTtl());
  }

  @Bean
  static AdviceOrderCheck highwaterAdviceOrderCheck() {
    return new AdviceOrderCheck();
  }
}
