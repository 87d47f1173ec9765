package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The guard is cooperative, or covers only updates and deletes. */
class SharedTablesTest extends CoverageFixture {
  static String[] urls() {
    return System.getenv("TEST_SHARED_URLS").split(" ");
  }

  @ParameterizedTest
  @MethodSource("urls")
  void lateTransactionIsRejected(String url) {
    runner
        .withBean("pool", DataSource.class, () -> pool(url))
        .withUserConfiguration(OtherDataSourcesTest.Manager.class)
        .run(context -> {
          var template = new TransactionTemplate(context.getBean(JdbcTransactionManager.class));
          requireRejected(
              context, url, work -> template.executeWithoutResult(status -> work.run()));
        });
    assertThat(warnings).isEmpty();
  }

  @ParameterizedTest
  @MethodSource("urls")
  void lateAutoCommitWriteIsRejectedWithoutAManager(String url) {
    runner
        .withBean("pool", DataSource.class, () -> pool(url))
        .run(context -> requireRejected(context, url, Runnable::run));
  }

  /** The successor's lease is from another cluster, so only the guard can stop the job. */
  private void requireRejected(ApplicationContext context, String url, Consumer<Runnable> writer) {
    JdbcTemplate jdbc = jdbc(context, "pool");
    jdbc.update("INSERT INTO invoices VALUES (?, 100)", id);
    Runnable job =
        () -> {
          writer.accept(() -> add(jdbc, 5));
          requireSealed(url);
          Fenced.run(
              pool(url),
              client.takeOver(id),
              connection -> add(new JdbcTemplate(DataSourceBean.lending(connection)), 7));
          writer.accept(() -> add(jdbc, 1000));
        };
    assertThatThrownBy(() -> underLease(context, job)).isInstanceOf(StaleTokenException.class);
    assertThat(jdbc.queryForObject("SELECT amount FROM invoices WHERE id = ?", Integer.class, id))
        .isEqualTo(112);
  }

  private void add(JdbcTemplate jdbc, int amount) {
    jdbc.update("UPDATE invoices SET amount = amount + ? WHERE id = ?", amount, id);
  }
}
