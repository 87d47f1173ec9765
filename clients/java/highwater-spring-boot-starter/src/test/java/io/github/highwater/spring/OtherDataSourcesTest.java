package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.HoldOptions;
import io.github.highwater.UnavailableException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A data source without a fenced manager matters only to work that borrows from it. */
class OtherDataSourcesTest extends CoverageFixture {
  private static final String LIST = "highwater.transactions.managers=manager";
  private static final String UNGUARDED_REPLICA = REPLICA.replace("/postgres?", "/unguarded?");
  private static final String READ_ONLY = "&options=-c%20default_transaction_read_only=on";

  private final ApplicationContextRunner managed =
      runner
          .withBean("pool", DataSource.class, () -> pool(FIRST))
          .withUserConfiguration(Manager.class);

  @ParameterizedTest
  @MethodSource("io.github.highwater.spring.TestApplication#urls")
  void unusedDataSourceIsNeverAskedForAConnection(String url) {
    var reports = new Counted(url);
    runner
        .withBean("pool", DataSource.class, () -> pool(url))
        .withUserConfiguration(Manager.class)
        .withBean("reports", DataSource.class, () -> reports)
        .withBean("reader", DataSource.class, () -> pool(asReader(url)))
        .run(context -> underLease(context, () -> read(context, "reader")));
    assertThat(reports.borrows).hasValue(0);
  }

  @Test
  void finalPoolThatNeedsNoSealIsAskedOnlyAtStartup() {
    for (String url : List.of(FIRST, FIRST + READ_ONLY, UNGUARDED, REPLICA)) {
      var reports = new FinalPool(url);
      with(reports)
          .run(context -> {
            reports.borrows.set(0);
            underLease(context, () -> requireSealed(FIRST));
          });
      assertThat(reports.borrows).as(url).hasValue(0);
    }
  }

  @Test
  void finalPoolOfAnotherGuardedDatabaseIsSealedBeforeTheWork() {
    with(new FinalPool(SECOND)).run(context -> underLease(context, () -> requireSealed(SECOND)));
  }

  @Test
  void finalPoolThatCannotSealIsSealedThroughItsWriter() {
    with(new FinalPool(SECOND + READ_ONLY))
        .withBean("writer", DataSource.class, () -> pool(SECOND))
        .run(context -> underLease(context, () -> requireSealed(SECOND)));
  }

  @Test
  void workDoesNotStartUntilAFinalPoolHasBeenReached() {
    var other = new FinalPool("jdbc:absent:");
    with(other)
        .run(context -> {
          assertThatThrownBy(() -> underLease(context, () -> {}))
              .isInstanceOf(UnavailableException.class)
              .hasMessageContainingAll("'other'", "DelegatingDataSource");
          other.setUrl(SECOND);
          underLease(context, () -> requireSealed(SECOND));
        });
  }

  @Test
  void guardedDatabaseIsFencedFromItsFirstUse() {
    runner
        .withBean("second", DataSource.class, () -> pool(SECOND))
        .withBean("warehouse", DataSource.class, () -> pool(UNGUARDED))
        .run(context -> {
          requireFenced(context, jdbc(context, "second"), SECOND);
          underLease(context, () -> read(context, "warehouse"));
        });
    assertThat(log)
        .containsExactly(
            "fencing transaction managers [] and data sources []; checked on first use: [second, warehouse]");
  }

  @Test
  void databaseThatWasDownAtStartupIsCheckedOnFirstUse() {
    var up = new AtomicBoolean();
    class Flaky extends DriverManagerDataSource {
      @Override
      public Connection getConnection() throws SQLException {
        return pool(up.get() ? SECOND : "jdbc:absent:").getConnection();
      }
    }
    runner
        .withBean("second", DataSource.class, Flaky::new)
        .run(context -> {
          JdbcTemplate second = jdbc(context, "second");
          underLease(
              context,
              () ->
                  assertThatThrownBy(() -> second.execute("SELECT 1"))
                      .isInstanceOf(CannotGetJdbcConnectionException.class));
          up.set(true);
          requireFenced(context, second, SECOND);
        });
    assertThat(log).last().asString().endsWith("checked on first use: [second]");
  }

  @Test
  void poolOfAFinalClassIsFencedInItsTemplateAndLogged() {
    final class Final extends DriverManagerDataSource {}
    var pool = new Final();
    pool.setUrl(SECOND);
    runner
        .withBean("second", Final.class, () -> pool)
        .withBean(JdbcTemplate.class, () -> new JdbcTemplate(pool))
        .run(context -> requireFenced(context, context.getBean(JdbcTemplate.class), SECOND));
    assertThat(log).first().asString().contains("'second'", "DelegatingDataSource");
  }

  @Test
  void replicaOfADatabaseWithoutAGuardCanBeRead() {
    with(pool(UNGUARDED_REPLICA)).run(context -> underLease(context, () -> read(context, "other")));
    assertThat(warnings).isEmpty();
  }

  @Test
  void replicaOfAGuardedDatabaseIsRefusedOnlyToWorkThatReadsIt() {
    for (String url : List.of(REPLICA, asReader(REPLICA))) {
      with(pool(url))
          .run(context -> {
            read(context, "other");
            underLease(context, () -> requireSealed(FIRST));
            assertThatThrownBy(() -> underLease(context, () -> read(context, "other")))
                .rootCause()
                .hasMessageContainingAll(
                    "data source 'other'",
                    "highwater.transactions.managers",
                    "undo another holder's writes");
          });
    }
  }

  @Test
  void listOfManagersAllowsAReplicaWithWarnings() {
    with(pool(REPLICA))
        .withPropertyValues(LIST)
        .run(context -> {
          assertThat(warnings)
              .singleElement()
              .asString()
              .contains("[other]", "replicas", "setReadOnlyDataSource");
          underLease(context, () -> read(context, "other"));
          assertThat(warnings).last().asString().contains("'other': it is a replica");
        });
  }

  @Test
  void errorThatAdvisesTheListNamesItsRisk() {
    var kafka =
        managed.withBean("kafka", TransactionManager.class, () -> new TransactionManager() {});
    kafka.run(context ->
        assertThat(context)
            .getFailure()
            .hasMessageContainingAll(
                "'kafka'", "highwater.transactions.managers", "read replicas"));
    kafka.withPropertyValues(LIST).run(context -> assertThat(context).hasNotFailed());
    assertThat(warnings).as("the warnings without a second data source").isEmpty();
  }

  @Test
  void replicaThatHidesItsGuardIsReadWithAWarning() {
    String mariaDb = TestApplication.urls()[1];
    var operator = new JdbcTemplate(pool(mariaDb.replace("user=app", "user=operator")));
    operator.execute("SET GLOBAL read_only = ON");
    try {
      with(pool(asReader(mariaDb)))
          .run(context -> underLease(context, () -> read(context, "other")));
      assertThat(warnings).singleElement().asString().contains("'other': it is a replica");
      with(pool(mariaDb))
          .run(context ->
              assertThatThrownBy(() -> underLease(context, () -> read(context, "other")))
                  .hasStackTraceContaining("replica of a guarded database"));
    } finally {
      operator.execute("SET GLOBAL read_only = OFF");
    }
  }

  @ParameterizedTest
  @MethodSource("io.github.highwater.spring.TestApplication#urls")
  void readOnlySessionIsNotSealed(String url) {
    for (boolean autoCommit : List.of(true, false)) {
      var pool = new HikariDataSource();
      pool.setJdbcUrl(url);
      pool.setMaximumPoolSize(1);
      pool.setAutoCommit(autoCommit);
      pool.setIsolateInternalQueries(true);
      pool.setConnectionInitSql(
          url.equals(FIRST)
              ? "SET default_transaction_read_only = on"
              : "SET SESSION TRANSACTION READ ONLY");
      with(pool)
          .run(context -> {
            underLease(context, () -> read(context, "other"));
            underLease(context, () -> read(context, "other"));
          });
    }
    assertThat(warnings).isEmpty();
  }

  static Stream<String> readers() {
    return Stream.of(FIRST + READ_ONLY, FIRST + "&readOnly=true", asReader(FIRST));
  }

  @ParameterizedTest
  @MethodSource("readers")
  void sealThatWasPutOffPrecedesAReadThatCannotSeal(String url) {
    with(pool(url))
        .run(context -> {
          Runnable job = () -> underLease(context, () -> readAfterTheSeal(context, FIRST));
          in(context, "REQUIRED", () -> in(context, "NOT_SUPPORTED", job));
        });
  }

  @ParameterizedTest
  @MethodSource("readers")
  void withoutAManagerTheWritersSealPrecedesAReadThatCannotSeal(String url) {
    runner
        .withBean("down", DataSource.class, () -> pool("jdbc:absent:"))
        .withBean("other", DataSource.class, () -> pool(url))
        .withBean("replica", DataSource.class, () -> pool(REPLICA))
        .withBean("writer", DataSource.class, () -> pool(FIRST))
        .run(context -> underLease(context, () -> readAfterTheSeal(context, FIRST)));
  }

  @ParameterizedTest
  @MethodSource("readers")
  void managerOfAnotherDatabaseDoesNotReplaceTheWritersSeal(String url) {
    with(pool(url.replace("/postgres?", "/second?")))
        .withBean("down", DataSource.class, () -> pool("jdbc:absent:"))
        .withBean("writer", DataSource.class, () -> pool(SECOND))
        .run(context -> underLease(context, () -> readAfterTheSeal(context, SECOND)));
  }

  @Test
  void readerWhoseManagerIsLeftOffTheListIsSealedThroughItsWriter() {
    DataSource reader = pool(SECOND + READ_ONLY);
    with(reader)
        .withBean("reads", JdbcTransactionManager.class, () -> new JdbcTransactionManager(reader))
        .withBean("writer", DataSource.class, () -> pool(SECOND))
        .withPropertyValues(LIST)
        .run(context -> underLease(context, () -> readAfterTheSeal(context, SECOND)));
  }

  @Test
  void writerThatWasDownDuringAReadIsRefusedToThatLease() {
    var writer = new Counted("jdbc:absent:");
    with(pool(SECOND + READ_ONLY))
        .withBean("writer", DataSource.class, () -> writer)
        .run(context -> {
          underLease(
              context,
              () -> {
                read(context, "other");
                writer.setUrl(SECOND);
                assertThatThrownBy(() -> read(context, "writer"))
                    .hasStackTraceContaining("take the lease again");
              });
          requireFenced(context, jdbc(context, "writer"), SECOND);
        });
  }

  @Test
  void boundConnectionKeepsALockFromBeingTakenOnlyIfItHasAGuard() {
    with(pool(UNGUARDED)).run(this::lockAfterARead);
    with(pool(SECOND))
        .run(context ->
            assertThatThrownBy(() -> lockAfterARead(context))
                .hasMessageContaining("a connection is bound"));
  }

  @Test
  void connectionThatASuspensionReleasedIsSealedWhenItIsBorrowedAgain() {
    with(pool(SECOND))
        .run(context ->
            in(
                context,
                "SUPPORTS",
                () -> {
                  read(context, "other");
                  in(context, "REQUIRES_NEW", () -> {});
                  requireFenced(context, jdbc(context, "other"), SECOND);
                }));
  }

  @Test
  void routerIsJudgedByEachConnection() {
    var url = new AtomicReference<>(UNGUARDED);
    with(new OnDemandRouter(url))
        .run(context -> {
          underLease(
              context,
              () -> {
                for (String next : List.of(UNGUARDED_REPLICA, FIRST, SECOND)) {
                  url.set(next);
                  read(context, "other");
                }
                requireSealed(SECOND);
                url.set(REPLICA);
                assertThatThrownBy(() -> read(context, "other"))
                    .hasStackTraceContaining("it is a replica");
              });
        });
  }

  @Test
  void routerWithoutResolvedTargetsCanBeLeftOffTheList() {
    var router = new OnDemandRouter(new AtomicReference<>(UNGUARDED));
    with(router)
        .withBean("tenants", JdbcTransactionManager.class, () -> new JdbcTransactionManager(router))
        .withPropertyValues(LIST)
        .run(context -> underLease(context, () -> read(context, "other")));
  }

  @Test
  void routerOrReplicaOfAFinalClassStartsWithAWarning() {
    final class FinalRouter extends OnDemandRouter {
      FinalRouter() {
        super(new AtomicReference<>(SECOND));
      }
    }
    final class FinalReplica extends DelegatingDataSource {
      FinalReplica() {
        super(pool(REPLICA));
      }
    }
    for (DataSource other : List.of(new FinalRouter(), new FinalReplica())) {
      warnings.clear();
      with(other).run(context -> underLease(context, () -> requireSealed(FIRST)));
      assertThat(warnings).singleElement().asString().contains("'other'", "DelegatingDataSource");
    }
  }

  private ApplicationContextRunner with(DataSource other) {
    return managed.withBean("other", DataSource.class, () -> other);
  }

  private void readAfterTheSeal(ApplicationContext context, String url) {
    read(context, "other");
    requireSealed(url);
  }

  /** ShedLock locks in this way. */
  private void lockAfterARead(ApplicationContext context) {
    in(
        context,
        "SUPPORTS",
        () -> {
          read(context, "other");
          context
              .getBean(LeaseTemplate.class)
              .tryOpen(id, HoldOptions.noWait())
              .orElseThrow()
              .unbind();
        });
  }

  private static void in(ApplicationContext context, String propagation, Runnable work) {
    var template = new TransactionTemplate(context.getBean(JdbcTransactionManager.class));
    template.setPropagationBehaviorName("PROPAGATION_" + propagation);
    template.executeWithoutResult(status -> work.run());
  }

  private static void read(ApplicationContext context, String dataSource) {
    assertThat(jdbc(context, dataSource).queryForObject("SELECT 1", Integer.class)).isOne();
  }

  private static String asReader(String url) {
    return url.replace("user=app", "user=reader");
  }

  static class Manager {
    @Bean
    JdbcTransactionManager manager(DataSource pool) {
      return new JdbcTransactionManager(pool);
    }
  }

  static class Counted extends DriverManagerDataSource {
    final AtomicInteger borrows = new AtomicInteger();

    Counted(String url) {
      super(url);
    }

    @Override
    public Connection getConnection() throws SQLException {
      borrows.incrementAndGet();
      return super.getConnection();
    }
  }

  /** Like c3p0's, it cannot be replaced by a proxy. */
  static final class FinalPool extends Counted {
    FinalPool(String url) {
      super(url);
    }
  }

  static class OnDemandRouter extends AbstractRoutingDataSource {
    private final AtomicReference<String> url;

    OnDemandRouter(AtomicReference<String> url) {
      this.url = url;
    }

    @Override
    public void afterPropertiesSet() {}

    @Override
    protected String determineCurrentLookupKey() {
      return url.get();
    }

    @Override
    protected DataSource determineTargetDataSource() {
      return pool(determineCurrentLookupKey());
    }
  }
}
