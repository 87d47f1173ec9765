package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import io.github.highwater.testing.TestClient;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Level;
import java.util.logging.Logger;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.DependsOn;
import org.springframework.jdbc.CannotGetJdbcConnectionException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Every database that work under a lease can reach is fenced, refused or named in the log. */
@Tag("servers")
@Timeout(180)
class CoverageTest {
  private static final Logger LOGGER = Logger.getLogger("io.github.highwater");
  private static final String FIRST = TestApplication.urls()[0];
  private static final String SECOND = System.getenv("TEST_SECOND_URL");
  private static final String REPLICA = System.getenv("TEST_REPLICA_URL");

  private final List<String> log = new CopyOnWriteArrayList<>();
  private final String id = UUID.randomUUID().toString();
  private final TestClient client = new TestClient();
  private final Lease earlier = client.hold(id, HoldOptions.noWait());
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class))
          .withBean(TestClient.class, TestClient::new)
          .withBean(ConfigurationTest.UsesLeases.class);

  @BeforeEach
  void captureLog() {
    LOGGER.setLevel(Level.INFO);
    LOGGER.setFilter(entry -> !log.add(entry.getMessage()));
  }

  @AfterEach
  void stop() {
    LOGGER.setFilter(null);
    client.close();
  }

  @Test
  void managerThatWaitsForAUserOfLeasesIsFenced() {
    runner
        .withUserConfiguration(Migrated.class)
        .withBean("migration", ConfigurationTest.UsesLeases.class)
        .run(context -> underLease(context, () -> requireSealed(FIRST)));
    assertThat(log)
        .containsExactly("fencing transaction managers [manager] and data sources [pool]");
  }

  @Test
  void leaseThatAManagerWaitsForThrows() {
    runner
        .withUserConfiguration(Migrated.class)
        .withBean("migration", Eager.class)
        .withBean(CoverageTest.class, () -> this)
        .run(
            context ->
                assertThat(context).getFailure().hasStackTraceContaining("ApplicationRunner"));
  }

  @Test
  void leaseDuringStartupIsFenced() {
    runner
        .withBean(Eager.class)
        .withBean(CoverageTest.class, () -> this)
        .withBean("manager", JdbcTransactionManager.class, () -> manager(FIRST))
        .run(context -> assertThat(context).hasNotFailed());
  }

  @Test
  void managerOfAParentContextIsFenced() {
    new ApplicationContextRunner()
        .withBean("manager", JdbcTransactionManager.class, () -> manager(FIRST))
        .run(
            parent ->
                runner
                    .withParent(parent)
                    .run(child -> underLease(child, () -> requireSealed(FIRST))));
  }

  @Test
  void guardedDatabaseWithoutAManagerIsFenced() {
    runner
        .withBean("second", DataSource.class, () -> pool(SECOND))
        .withBean("warehouse", DataSource.class, () -> pool(System.getenv("TEST_UNGUARDED_URL")))
        .run(
            context -> {
              requireFenced(context, jdbc(context, "second"), SECOND);
              underLease(context, () -> jdbc(context, "warehouse").execute("SELECT 1"));
            });
    assertThat(log)
        .containsExactly(
            "fencing transaction managers [] and data sources [second]; not fenced: [warehouse]");
  }

  /** The work could otherwise read it on another thread, and write the outdated result back. */
  @Test
  void databaseWithoutAManagerIsSealedBeforeTheWork() {
    runner
        .withBean("second", DataSource.class, () -> pool(SECOND))
        .run(context -> underLease(context, () -> requireSealed(SECOND)));
  }

  @Test
  void outageOfADatabaseWithoutAManagerLeavesItsSealToTheFirstQuery() {
    runner
        .withBean("second", DataSource.class, () -> pool(SECOND))
        .run(
            context -> {
              var second = context.getBean(DriverManagerDataSource.class);
              second.setUrl("jdbc:absent:");
              underLease(
                  context,
                  () -> {
                    second.setUrl(SECOND);
                    jdbc(context, "second").execute("SELECT 1");
                    requireSealed(SECOND);
                  });
            });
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
        .run(
            context -> {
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
  void replicaOrRouterWithoutAManagerIsRefusedUnderALeaseUnlessManagersAreListed() {
    for (DataSource unsafe : List.of(pool(REPLICA), router())) {
      var both =
          runner
              .withBean("manager", JdbcTransactionManager.class, () -> manager(FIRST))
              .withBean("reports", DataSource.class, () -> unsafe);
      log.clear();
      both.run(
          context -> {
            Runnable report = () -> jdbc(context, "reports").execute("SELECT 1");
            report.run();
            underLease(context, () -> requireSealed(FIRST));
            assertThatThrownBy(() -> underLease(context, report))
                .rootCause()
                .hasMessageContainingAll(
                    "data source 'reports'", "highwater.transactions.managers");
          });
      assertThat(log).first().asString().contains("'reports'", "highwater.transactions.managers");
      both.withPropertyValues("highwater.transactions.managers=manager")
          .run(context -> assertThat(context).hasNotFailed());
      assertThat(log).last().asString().endsWith("not fenced: [reports]");
    }
  }

  @Test
  void routerBehindAnotherLibrarysWrapperIsRefused() {
    var wrapper = new ProxyFactory(DataSource.class, (MethodInterceptor) MethodInvocation::proceed);
    wrapper.setTarget(router());
    runner
        .withBean(
            JdbcTransactionManager.class,
            () -> new JdbcTransactionManager((DataSource) wrapper.getProxy()))
        .run(
            context -> assertThat(context).getFailure().hasMessageContaining("routing DataSource"));
  }

  @Test
  void replicaOfALazyProxyLeadsToThePrimaryUnderALease() {
    runner
        .withUserConfiguration(Replicated.class)
        .run(
            context -> {
              String query = "SELECT pg_is_in_recovery()";
              JdbcTemplate replica = jdbc(context, "replica");
              assertThat(replica.queryForObject(query, Boolean.class)).isTrue();
              underLease(
                  context,
                  () -> assertThat(replica.queryForObject(query, Boolean.class)).isFalse());
            });
  }

  @Test
  void sealIsNotPutOffIfWorkCanReadThroughAnUnfencedPool() {
    runner
        .withBean("migration", Object.class, Object::new)
        .withUserConfiguration(Migrated.class)
        .withBean("reader", DataSource.class, () -> pool(FIRST.replace("user=app", "user=reader")))
        .run(
            context -> {
              var outer = new TransactionTemplate(context.getBean(JdbcTransactionManager.class));
              var inner = new TransactionTemplate(outer.getTransactionManager());
              inner.setPropagationBehaviorName("PROPAGATION_NOT_SUPPORTED");
              outer.executeWithoutResult(
                  suspended ->
                      inner.executeWithoutResult(
                          status -> underLease(context, () -> requireSealed(FIRST))));
            });
  }

  @Test
  void applicationWithoutADatabaseIsWarned() {
    runner.run(context -> assertThat(context).hasNotFailed());
    assertThat(log).singleElement().asString().contains("highwater.transactions.enabled=false");
  }

  private void requireFenced(ApplicationContext context, JdbcTemplate jdbc, String url) {
    underLease(
        context,
        () -> {
          jdbc.execute("SELECT 1");
          requireSealed(url);
          assertThat(jdbc.update("INSERT INTO invoices VALUES (?, 0)", id)).isEqualTo(1);
        });
  }

  private void requireSealed(String url) {
    assertThatThrownBy(() -> Fenced.run(pool(url), earlier, connection -> {}))
        .isInstanceOf(StaleTokenException.class);
  }

  private void underLease(ApplicationContext context, Runnable work) {
    context.getBean(LeaseTemplate.class).run(id, HoldOptions.noWait(), work);
  }

  private static JdbcTemplate jdbc(ApplicationContext context, String dataSource) {
    return new JdbcTemplate(context.getBean(dataSource, DataSource.class));
  }

  private static DataSource pool(String url) {
    return new DriverManagerDataSource(url);
  }

  private static JdbcTransactionManager manager(String url) {
    return new JdbcTransactionManager(pool(url));
  }

  private static DataSource router() {
    var router = new IsolationLevelDataSourceRouter();
    router.setTargetDataSources(Map.of("ISOLATION_SERIALIZABLE", pool(SECOND)));
    router.setDefaultTargetDataSource(pool(FIRST));
    router.afterPropertiesSet();
    return router;
  }

  /** Takes a lease while it is being created. */
  record Eager(LeaseTemplate leases, CoverageTest test) {
    Eager {
      leases.run(test.id, HoldOptions.noWait(), () -> test.requireSealed(FIRST));
    }
  }

  /** Like an {@code EntityManagerFactory}, the pool is created after the migration. */
  static class Migrated {
    @Bean
    @DependsOn("migration")
    DataSource pool() {
      return CoverageTest.pool(FIRST);
    }

    @Bean
    JdbcTransactionManager manager(DataSource pool) {
      return new JdbcTransactionManager(pool);
    }
  }

  static class Replicated {
    @Bean
    DataSource replica() {
      return pool(REPLICA);
    }

    @Bean
    JdbcTransactionManager manager(DataSource replica) {
      var lazy = new LazyConnectionDataSourceProxy(pool(FIRST));
      lazy.setReadOnlyDataSource(replica);
      return new JdbcTransactionManager(lazy);
    }
  }
}
