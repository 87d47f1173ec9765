package io.github.highwater.shedlock;

import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;

/**
 * Warns at startup of jobs that would run without a lease, or whose lock settings the cluster would
 * refuse. This applies even if another lock provider has replaced Highwater's.
 */
@AutoConfiguration
final class JobCheckAutoConfiguration {
  @Bean
  @Lazy(false)
  LockSettingsCheck highwaterLockSettingsCheck(ConfigurableListableBeanFactory beans) {
    return new LockSettingsCheck(beans);
  }
}
