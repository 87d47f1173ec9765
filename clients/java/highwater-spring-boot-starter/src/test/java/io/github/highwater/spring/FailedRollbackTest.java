package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.HoldOptions;
import io.github.highwater.testing.TestClient;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Restoring auto-commit after a failed rollback would commit the transaction. */
@Tag("servers")
@Timeout(300)
class FailedRollbackTest {
  private final AtomicBoolean refusing = new AtomicBoolean();

  @ParameterizedTest
  @MethodSource("io.github.highwater.spring.TestApplication#urls")
  void failedWorkIsNeverCommitted(String url) {
    new ApplicationContextRunner()
        .withUserConfiguration(TestApplication.class)
        .withPropertyValues("spring.jpa.properties.hibernate.cache.use_second_level_cache=false")
        .withBean(TestClient.class, TestClient::new)
        .withBean(HikariDataSource.class, () -> pool(url))
        .run(context -> {
          for (String manager : new String[] {"jdbc", "jpa", "none"}) {
            assertThat(savedByFailure(context, manager, false)).as("%s, commit", manager).isZero();
            assertThat(savedByFailure(context, manager, true)).as("%s, work", manager).isZero();
          }
        });
  }

  private int savedByFailure(ApplicationContext context, String manager, boolean workFails) {
    var sql = new JdbcTemplate(context.getBean(DataSource.class));
    String id = UUID.randomUUID().toString();
    Runnable write =
        () -> {
          refusing.set(true);
          sql.update("INSERT INTO notes VALUES (?)", id);
          if (workFails) {
            throw new IllegalStateException("the job failed");
          }
        };
    Runnable work =
        manager.equals("none")
            ? write
            : () ->
                new TransactionTemplate(context.getBean(manager, PlatformTransactionManager.class))
                    .executeWithoutResult(status -> write.run());
    assertThatThrownBy(
            () -> context.getBean(LeaseTemplate.class).run(id, HoldOptions.noWait(), work))
        .hasStackTraceContaining("was refused");
    refusing.set(false);
    return sql.queryForObject("SELECT count(*) FROM notes WHERE id = ?", Integer.class, id);
  }

  /** Returns a pool of one real connection, which can refuse to commit and to roll back. */
  private HikariDataSource pool(String url) {
    var pool = new HikariDataSource();
    pool.setMaximumPoolSize(1);
    pool.setDataSource(
        new DriverManagerDataSource(url) {
          @Override
          public Connection getConnection() throws SQLException {
            Connection real = super.getConnection();
            MethodInterceptor refuse =
                call -> {
                  String name = call.getMethod().getName();
                  if (refusing.get() && name.matches("commit|rollback") && !real.isClosed()) {
                    throw new SQLException("the " + name + " was refused", "HY000");
                  }
                  return call.proceed();
                };
            var proxy = new ProxyFactory(Connection.class, refuse);
            proxy.setTarget(real);
            return (Connection) proxy.getProxy();
          }
        });
    return pool;
  }
}
