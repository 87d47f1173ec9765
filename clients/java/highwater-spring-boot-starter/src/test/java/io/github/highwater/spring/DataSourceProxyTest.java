package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;

import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import io.micrometer.core.instrument.MeterRegistry;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.config.CustomScopeConfigurer;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.jdbc.DataSourceBuilder;
import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.context.support.SimpleThreadScope;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;
import org.springframework.transaction.support.TransactionTemplate;

/** The proxy around a data source must not change what applications do with their pools. */
class DataSourceProxyTest extends DatabaseFixture {
  DataSourceProxyTest() {
    super(TestApplication.urls()[0], "jdbc");
  }

  @Test
  void poolMetricsCountBorrowedConnections() throws SQLException {
    var active = context.getBean(MeterRegistry.class).get("jdbc.connections.active").gauge();
    var wrapped =
        context
            .getBean(DataSourcePoolMetadataProvider.class)
            .getDataSourcePoolMetadata(new DelegatingDataSource(pool));
    Connection connection = pool.getConnection();
    try (connection) {
      assertThat(active.value()).isEqualTo(1);
      assertThat(wrapped.getActive()).isEqualTo(1);
    }
  }

  @Test
  void springsToolsAndUnwrapFindThePool() throws SQLException {
    Object original = AopProxyUtils.getSingletonTarget(pool);
    assertThat(original).isExactlyInstanceOf(HikariDataSource.class);
    assertThat(pool.unwrap(HikariDataSource.class)).isSameAs(original);
    assertThat(TransactionSynchronizationUtils.unwrapResourceIfNecessary(pool)).isSameAs(original);
  }

  /** Spring Cloud does this to each bean with properties when it refreshes them. */
  @Test
  void dataSourceThatIsInitializedAgainStaysFenced() {
    DataSource original = unpooled();
    runner()
        .withBean("pool", DataSource.class, () -> original)
        .run(started -> {
          started.getAutowireCapableBeanFactory().initializeBean(original, "pool");
          assertAutoCommitWriteIsFenced(started);
        });
  }

  @Test
  void poolThatIsFilledFromAnotherBeanIsFenced() {
    runner()
        .withBean("driver", DataSource.class, DataSourceProxyTest::unpooled)
        .withUserConfiguration(Filled.class)
        .run(this::assertAutoCommitWriteIsFenced);
  }

  @Test
  void poolEvictsAConnectionThatWasBorrowedUnderALease() {
    try (HikariDataSource own = new HikariDataSource()) {
      own.setJdbcUrl(TestApplication.urls()[0]);
      runner()
          .withBean(HikariDataSource.class, () -> own)
          .run(started -> {
            HikariDataSource bean = started.getBean(HikariDataSource.class);
            Connection connection =
                started.getBean(LeaseTemplate.class).call(lease, () -> borrow(bean));
            Connection physical = connection.unwrap(Connection.class);
            bean.evictConnection(connection);
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(20);
            while (!physical.isClosed() && System.nanoTime() - deadline < 0) {
              Thread.sleep(10);
            }
            assertThat(physical.isClosed()).as("whether it was closed").isTrue();
          });
    }
  }

  @Test
  void dataSourceThatItsScopeReplacesStaysFenced() {
    runner()
        .withUserConfiguration(Refreshable.class)
        .run(started -> {
          started.getBeanFactory().getRegisteredScope("refresh").remove("scopedTarget.dataSource");
          assertAutoCommitWriteIsFenced(started);
        });
  }

  @Test
  void transactionAwareBeanIsFenced() {
    runner()
        .withBean(DataSource.class, () -> new TransactionAwareDataSourceProxy(unpooled()))
        .run(this::assertAutoCommitWriteIsFenced);
  }

  @Test
  void proxyAndOriginalShareATransaction() {
    DataSource original = unpooled();
    new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class))
        .withBean(DataSource.class, () -> original)
        .withBean(JdbcTransactionManager.class, () -> new JdbcTransactionManager(original))
        .run(started -> {
          var jdbc = new JdbcTemplate(started.getBean(DataSource.class));
          new TransactionTemplate(started.getBean(JdbcTransactionManager.class))
              .executeWithoutResult(status -> {
                jdbc.update("INSERT INTO notes VALUES (?)", id);
                status.setRollbackOnly();
              });
          assertThat(sql.queryForList("SELECT id FROM notes WHERE id = ?", id)).isEmpty();
          assertAutoCommitWriteIsFenced(started);
        });
  }

  @Test
  void derivedDataSourceIsAnOrdinaryBean() {
    runner()
        .withBean(DataSource.class, () -> DataSourceBuilder.derivedFrom(pool).build())
        .run(this::assertAutoCommitWriteIsFenced);
  }

  private void assertAutoCommitWriteIsFenced(ApplicationContext started) {
    var jdbc = new JdbcTemplate(started.getBean(DataSource.class));
    started
        .getBean(LeaseTemplate.class)
        .run(lease, () -> jdbc.update("UPDATE invoices SET amount = 7 WHERE id = ?", id));
    assertThat(amount()).isEqualTo(7);
  }

  private static DataSource unpooled() {
    return new DriverManagerDataSource(TestApplication.urls()[0]);
  }

  private static ApplicationContextRunner runner() {
    return new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class))
        .withUserConfiguration(Managed.class);
  }

  private static Connection borrow(DataSource dataSource) {
    try {
      return dataSource.getConnection();
    } catch (SQLException e) {
      throw new AssertionError(e);
    }
  }

  static class Managed {
    @Bean
    JdbcTransactionManager manager(DataSource dataSource) {
      return new JdbcTransactionManager(dataSource);
    }
  }

  static class Filled {
    @Bean
    @Primary
    HikariDataSource pool(@Qualifier("driver") DataSource driver) {
      var config = new HikariConfig();
      config.setDataSource(driver);
      config.setMaximumPoolSize(1);
      return new HikariDataSource(config);
    }
  }

  static class Refreshable {
    @Bean
    static CustomScopeConfigurer scopes() {
      var scopes = new CustomScopeConfigurer();
      scopes.addScope("refresh", new SimpleThreadScope());
      return scopes;
    }

    @Bean
    @Scope(scopeName = "refresh", proxyMode = ScopedProxyMode.TARGET_CLASS)
    DataSource dataSource() {
      return unpooled();
    }
  }
}
