package io.github.highwater.shedlock;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.Client;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.spring.HighwaterAutoConfiguration;
import io.github.highwater.spring.LeaseScope;
import io.github.highwater.testing.TestClient;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.logging.Logger;
import net.javacrumbs.shedlock.core.LockAssert;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** These tests also show that the starter works without JPA, Actuator and Micrometer's meters. */
@Timeout(120)
class LockProviderTest {
  private static final Duration HOUR = Duration.ofHours(1);

  private final TestClient client = new TestClient();
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(
              AutoConfigurations.of(
                  HighwaterAutoConfiguration.class,
                  HighwaterShedLockAutoConfiguration.class,
                  JobCheckAutoConfiguration.class))
          .withBean(Client.class, () -> client);

  @AfterEach
  void noLeaseStaysBoundAndTheThreadExits() throws InterruptedException {
    assertThatIllegalStateException().isThrownBy(LeaseScope::currentLease);
    client.close();
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      if (thread.getName().equals("highwater-shedlock")) {
        thread.join(60_000);
        assertThat(thread.isAlive()).as("whether the provider's thread still runs").isFalse();
      }
    }
  }

  @Test
  void annotatedJobRunsUnderItsLeaseOrIsSkipped() {
    runner
        .withUserConfiguration(Locking.class)
        .run(context -> {
          assertThat(context.getBean(Job.class).run()).isEqualTo("report");
          Lease rival = client.hold("report", HoldOptions.noWait());
          assertThat(context.getBean(Job.class).run()).isNull();
          rival.close();
        });
  }

  @Test
  void progressRestartsLockAtMostFor() {
    Duration limit = Duration.ofSeconds(2);
    runner.run(context -> {
      var configuration = new LockConfiguration(Instant.now(), "report", limit, Duration.ZERO);
      SimpleLock lock = context.getBean(LockProvider.class).lock(configuration).orElseThrow();
      try {
        Lease lease = LeaseScope.currentLease();
        var loss = new CompletableFuture<Long>();
        lease.onLoss(_ -> loss.complete(System.nanoTime()));
        Thread.sleep(limit.dividedBy(4));
        long progressed = System.nanoTime();
        lease.progress();
        assertThat(Duration.ofNanos(loss.get() - progressed)).isGreaterThanOrEqualTo(limit);
      } finally {
        lock.unlock();
      }
    });
  }

  @Test
  void transactionAroundTheLockFailsAtStartup() {
    runner
        .withUserConfiguration(Locking.class, TransactionFirst.class)
        .run(context ->
            assertThat(context).getFailure().hasMessageContainingAll("Job.run", "lower order"));
  }

  @Test
  void transactionInsideTheLockStarts() {
    runner
        .withUserConfiguration(Locking.class, TransactionLast.class)
        .withBean(
            PlatformTransactionManager.class,
            () -> new JdbcTransactionManager(new DriverManagerDataSource("jdbc:absent:")))
        .run(context -> assertThat(context).hasNotFailed());
  }

  @Test
  void jobWhoseLockCannotBeGrantedIsLoggedAtStartup() {
    Logger logger = Logger.getLogger(HighwaterLockProvider.class.getName());
    List<String> logged = new ArrayList<>();
    logger.setFilter(entry -> !logged.add(entry.getMessage()));
    try {
      runner
          .withUserConfiguration(Locking.class, Misconfigured.class)
          .withPropertyValues("pause=25h")
          .run(context ->
              assertThatThrownBy(context.getBean(Misconfigured.class)::weekly)
                  .hasMessageContainingAll("lockAtLeastFor", "24h"));
    } finally {
      logger.setFilter(null);
    }
    assertThat(logged)
        .satisfiesExactlyInAnyOrder(
            line -> assertThat(line).contains("Misconfigured.weekly", "at most 24h", "shorten"),
            line -> assertThat(line).contains("Misconfigured.perTenant", "at most 24h"),
            line -> assertThat(line).contains("Misconfigured.path", "rename lock /jobs/path"));
  }

  @Test
  void badTtlIsNamed() {
    runner
        .withPropertyValues("highwater.shedlock.ttl=5ms")
        .run(context ->
            assertThat(context).getFailure().hasMessageContaining("highwater.shedlock.ttl"));
  }

  @Test
  void lockAtLeastForOutlastsTheUnlock() {
    withProvider(provider -> {
      SimpleLock lock = provider.lock(report(HOUR, HOUR)).orElseThrow();
      lock.unlock();
      assertThat(provider.lock(report(HOUR, HOUR))).isEmpty();
      assertThatIllegalStateException().isThrownBy(lock::unlock);
    });
  }

  @Test
  void overrunLosesTheLeaseAndALateUnlockSparesTheSuccessor() {
    withProvider(provider -> {
      SimpleLock lock = provider.lock(report(Duration.ofMillis(1), Duration.ZERO)).orElseThrow();
      var loss = new CompletableFuture<Throwable>();
      LeaseScope.currentLease().onLoss(loss::complete);
      assertThat(loss.join()).hasMessageContaining("lockAtMostFor");
      Lease successor = client.takeOver("report");
      assertThat(lock.extend(HOUR, Duration.ZERO)).isEmpty();
      lock.unlock();
      assertThat(client.get("report").orElseThrow().token()).isEqualTo(successor.token());
    });
  }

  @Test
  void extensionKeepsTheTokenAndLengthensTheMinimumHold() {
    withProvider(provider -> {
      SimpleLock first = provider.lock(report(HOUR, Duration.ZERO)).orElseThrow();
      Lease lease = LeaseScope.currentLease();
      SimpleLock second = first.extend(HOUR, HOUR).orElseThrow();
      assertThat(LeaseScope.currentLease()).isSameAs(lease);
      assertThatIllegalStateException().isThrownBy(first::unlock);
      second.unlock();
      assertThat(provider.lock(report(HOUR, Duration.ZERO))).isEmpty();
    });
  }

  @Test
  void anotherThreadCanExtendAndUnlock() {
    withProvider(provider -> {
      SimpleLock lock = provider.lock(report(HOUR, Duration.ZERO)).orElseThrow();
      CompletableFuture.runAsync(() -> lock.extend(HOUR, Duration.ZERO).orElseThrow().unlock())
          .join();
      assertThat(client.get("report")).isEmpty();
    });
  }

  @Test
  void failureIsNotMistakenForATakenLock() {
    withProvider(provider -> {
      client.close();
      assertThatThrownBy(() -> provider.lock(report(HOUR, HOUR)))
          .isInstanceOf(HighwaterException.class);
    });
  }

  private void withProvider(Consumer<LockProvider> test) {
    runner.run(context -> test.accept(context.getBean(LockProvider.class)));
  }

  private static LockConfiguration report(Duration atMost, Duration atLeast) {
    return new LockConfiguration(Instant.now(), "report", atMost, atLeast);
  }

  static class Job {
    @SchedulerLock(name = "report")
    @Transactional
    public String run() {
      LockAssert.assertLocked();
      return LeaseScope.currentLease().resource();
    }
  }

  static class Misconfigured {
    @SchedulerLock(name = "weekly", lockAtLeastFor = "48h", lockAtMostFor = "72h")
    public void weekly() {}

    @SchedulerLock(name = "#{#tenant}", lockAtLeastFor = "${pause}", lockAtMostFor = "72h")
    public void perTenant(String tenant) {}

    @SchedulerLock(name = "/jobs/path")
    public void path() {}

    @SchedulerLock(name = "jobs/#{#tenant.strip()}", lockAtLeastFor = "24h", lockAtMostFor = "72h")
    public void valid(String tenant) {}
  }

  @EnableSchedulerLock(defaultLockAtMostFor = "1h", order = 1)
  @Import(Job.class)
  static class Locking {}

  @EnableTransactionManagement(order = 0)
  static class TransactionFirst {}

  @EnableTransactionManagement
  static class TransactionLast {}
}
