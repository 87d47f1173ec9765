package io.github.highwater.shedlock;

import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;

/** Checks the jobs at startup, even if another lock provider has replaced Highwater's. */
@AutoConfiguration
final class JobCheckAutoConfiguration {
  @Bean
  @Lazy(false)
  LockSettingsCheck highwaterLockSettingsCheck(ConfigurableListableBeanFactory beans) {
    return new LockSettingsCheck(beans);
  }
}
