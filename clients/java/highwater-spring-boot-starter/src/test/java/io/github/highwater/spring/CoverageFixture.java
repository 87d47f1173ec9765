package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import io.github.highwater.testing.TestClient;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.Logger;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;
import org.springframework.jdbc.support.JdbcTransactionManager;

/** Starts small applications, records their log, and has the lease of an earlier holder. */
@Tag("servers")
@Timeout(180)
abstract class CoverageFixture {
  private static final Logger LOGGER = Logger.getLogger("io.github.highwater");
  static final String FIRST = TestApplication.urls()[0];
  static final String SECOND = System.getenv("TEST_SECOND_URL");
  static final String UNGUARDED = System.getenv("TEST_UNGUARDED_URL");
  static final String REPLICA = System.getenv("TEST_REPLICA_URL");

  final List<String> log = new CopyOnWriteArrayList<>();
  final List<String> warnings = new CopyOnWriteArrayList<>();
  final String id = UUID.randomUUID().toString();
  final TestClient client = new TestClient();
  final Lease earlier = client.hold(id, HoldOptions.noWait());
  final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class))
          .withBean(TestClient.class, TestClient::new)
          .withBean(ConfigurationTest.UsesLeases.class);

  @BeforeEach
  void captureLog() {
    LOGGER.setLevel(Level.INFO);
    LOGGER.setFilter(entry -> {
      if (entry.getLevel().equals(Level.WARNING)) {
        warnings.add(entry.getMessage());
      }
      return !log.add(entry.getMessage());
    });
  }

  @AfterEach
  void stop() {
    LOGGER.setFilter(null);
    client.close();
  }

  void requireFenced(ApplicationContext context, JdbcTemplate jdbc, String url) {
    underLease(
        context,
        () -> {
          jdbc.execute("SELECT 1");
          requireSealed(url);
          assertThat(jdbc.update("INSERT INTO invoices VALUES (?, 0)", id)).isEqualTo(1);
        });
  }

  void requireSealed(String url) {
    assertThatThrownBy(() -> Fenced.run(pool(url), earlier, connection -> {}))
        .isInstanceOf(StaleTokenException.class);
  }

  void underLease(ApplicationContext context, Runnable work) {
    context.getBean(LeaseTemplate.class).run(id, HoldOptions.noWait(), work);
  }

  static JdbcTemplate jdbc(ApplicationContext context, String dataSource) {
    return new JdbcTemplate(context.getBean(dataSource, DataSource.class));
  }

  static DataSource pool(String url) {
    return new DriverManagerDataSource(url);
  }

  static JdbcTransactionManager manager(String url) {
    return new JdbcTransactionManager(pool(url));
  }

  static DataSource router() {
    var router = new IsolationLevelDataSourceRouter();
    router.setTargetDataSources(Map.of("ISOLATION_SERIALIZABLE", pool(SECOND)));
    router.setDefaultTargetDataSource(pool(FIRST));
    router.afterPropertiesSet();
    return router;
  }
}
