package shop;

import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.flywaydb.core.Flyway;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.flyway.FlywayMigrationStrategy;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;

@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "50m")
class Shop {
  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }

  /** The parameter makes Spring create the lock provider before the migrations have run. */
  @Bean
  FlywayMigrationStrategy migrationStrategy(LockProvider locks) {
    return Flyway::migrate;
  }
}
