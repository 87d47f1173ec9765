package io.github.highwater.shedlock;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.highwater.shedlock.LockProviderTest.Job;
import io.github.highwater.shedlock.LockProviderTest.Locking;
import io.github.highwater.spring.LeaseTemplate;
import io.github.highwater.testing.TestClient;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.logging.Logger;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.LockProviderToUse;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import net.javacrumbs.shedlock.util.TrackingLockProviderWrapper;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.context.annotation.ImportCandidates;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Primary;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.config.ScheduledTaskRegistrar;
import org.springframework.util.ClassUtils;

class UnfencedJobsTest {
  @Test
  void jobWithAnotherProviderIsNamed() {
    assertThat(logAtStartup(Locking.class, Company.class))
        .singleElement()
        .asString()
        .contains("Job.run will run without a Highwater lease", "'companyLocks'");
  }

  @Test
  void jobWithoutEnableSchedulerLockIsNamed() {
    assertThat(logAtStartup(Job.class, Timer.class, Scheduling.class))
        .singleElement()
        .asString()
        .contains("Job.run", "@EnableSchedulerLock");
    assertThat(logAtStartup(Job.class, Configurer.class, Scheduling.class)).hasSize(1);
  }

  @Test
  void instanceThatSchedulesNothingNeedsNoLocks() {
    assertThat(logAtStartup(Job.class, Timer.class)).isEmpty();
    assertThat(logAtStartup(Job.class, Scheduling.class)).isEmpty();
  }

  @Test
  void eachJobIsJudgedByItsOwnProvider() {
    assertThat(logAtStartup(Locking.class, Company.class, Wrapper.class, Converted.class))
        .singleElement()
        .asString()
        .contains("Job.run", "'companyLocks'");
  }

  @Test
  void nothingIsLoggedWithoutAnUnfencedJob() {
    assertThat(logAtStartup(Locking.class)).isEmpty();
    assertThat(logAtStartup(Locking.class, Wrapper.class)).isEmpty();
    assertThat(logAtStartup(Company.class)).isEmpty();
  }

  private static List<String> logAtStartup(Class<?>... configurations) {
    Class<?>[] registered =
        ImportCandidates.load(AutoConfiguration.class, null).getCandidates().stream()
            .filter(name -> name.startsWith("io.github.highwater."))
            .map(name -> ClassUtils.resolveClassName(name, null))
            .toArray(Class<?>[]::new);
    Logger logger = Logger.getLogger(HighwaterLockProvider.class.getName());
    List<String> logged = new ArrayList<>();
    logger.setFilter(entry -> !logged.add(entry.getMessage()));
    try {
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(registered))
          .withBean(TestClient.class, TestClient::new)
          .withUserConfiguration(configurations)
          .run(context -> assertThat(context).hasNotFailed());
    } finally {
      logger.setFilter(null);
    }
    return logged;
  }

  @EnableScheduling
  static class Scheduling {}

  static class Timer {
    @Scheduled(cron = "@yearly")
    public void tick() {}
  }

  static class Configurer implements SchedulingConfigurer {
    @Override
    public void configureTasks(ScheduledTaskRegistrar tasks) {
      tasks.addCronTask(() -> {}, "@yearly");
    }
  }

  static class Company {
    @Bean
    @Primary
    LockProvider companyLocks() {
      return lock -> Optional.empty();
    }
  }

  static class Wrapper {
    @Bean
    @Lazy
    LockProvider wrapped(LeaseTemplate leases) {
      var provider = new HighwaterLockProvider(leases, Duration.ofSeconds(15));
      return new TrackingLockProviderWrapper(provider);
    }
  }

  static class Converted {
    @SchedulerLock(name = "converted")
    @LockProviderToUse("wrapped")
    public void run() {}
  }
}
