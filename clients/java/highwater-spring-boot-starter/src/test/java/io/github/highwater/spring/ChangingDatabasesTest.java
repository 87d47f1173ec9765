package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** The database of a data source without a manager changes while the application runs. */
class ChangingDatabasesTest extends CoverageFixture {
  private static final String MARIADB = TestApplication.urls()[1];
  private static final String MARIADB_READER = MARIADB.replace("user=app", "user=reader");

  private final DriverManagerDataSource other = new DriverManagerDataSource();
  private final ApplicationContextRunner application =
      runner.withBean("other", DataSource.class, () -> other);

  static Stream<Arguments> readOnlyAtFirst() {
    return Stream.of(
        Arguments.of(SECOND + "&options=-c%20default_transaction_read_only=on", SECOND),
        Arguments.of(MARIADB + "&sessionVariables=tx_read_only=1", MARIADB));
  }

  static Stream<Arguments> noUsableGuardAtFirst() {
    return Stream.of(
        Arguments.of(UNGUARDED, SECOND),
        Arguments.of(SECOND.replace("user=app", "user=reader"), SECOND),
        Arguments.of(MARIADB_READER, MARIADB));
  }

  @ParameterizedTest
  @MethodSource({"readOnlyAtFirst", "noUsableGuardAtFirst"})
  void nextRunIsFencedOnceTheGuardCanBeCalled(String before, String after) {
    other.setUrl(before);
    application.run(context -> {
      underLease(context, () -> read(context));
      other.setUrl(after);
      requireFenced(context, jdbc(context, "other"), after);
    });
  }

  @ParameterizedTest
  @MethodSource("readOnlyAtFirst")
  void runThatReadWithoutASealGetsNoWritableConnection(String before, String after) {
    other.setUrl(before);
    application.run(context ->
        underLease(
            context,
            () -> {
              read(context);
              read(context);
              other.setUrl(after);
              assertThatThrownBy(() -> read(context))
                  .hasStackTraceContaining("take the lease again");
            }));
  }

  /** To this user, MariaDB responds alike with and without a guard. */
  @Test
  @Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
  void jobThatReadsMariaDbRunsWhileAnUnusedDatabaseHangs() {
    var recovered = new CompletableFuture<Void>();
    var borrows = new AtomicInteger();
    class Hanging extends DriverManagerDataSource {
      @Override
      public Connection getConnection() throws SQLException {
        borrows.incrementAndGet();
        recovered.join();
        return pool(SECOND).getConnection();
      }
    }
    other.setUrl(MARIADB_READER);
    application
        .withBean("unused", DataSource.class, Hanging::new)
        .run(context -> {
          for (int run = 0; run < 3; run++) {
            underLease(context, () -> read(context));
          }
          assertThat(borrows).hasValue(1);
          recovered.complete(null);
          requireFenced(context, jdbc(context, "unused"), SECOND);
        });
  }

  @Test
  void readFromMariaDbDoesNotOutdateASlowPoolOfPostgres() {
    readBeforePoolConnects(
        SECOND,
        slow -> {
          assertThat(slow.update("INSERT INTO invoices VALUES (?, 0)", id)).isOne();
          requireSealed(SECOND);
        });
  }

  @Test
  void readFromMariaDbMayOutdateASlowPoolOfMariaDb() {
    readBeforePoolConnects(
        MARIADB,
        slow ->
            assertThatThrownBy(() -> slow.execute("SELECT 1"))
                .hasStackTraceContaining("take the lease again"));
  }

  private void readBeforePoolConnects(String url, Consumer<JdbcTemplate> restOfJob) {
    var hasRead = new CompletableFuture<Void>();
    class Slow extends DriverManagerDataSource {
      @Override
      public Connection getConnection() throws SQLException {
        hasRead.join();
        return pool(url).getConnection();
      }
    }
    other.setUrl(MARIADB_READER);
    application
        .withBean("slow", DataSource.class, Slow::new)
        .run(context ->
            underLease(
                context,
                () -> {
                  read(context);
                  hasRead.complete(null);
                  restOfJob.accept(jdbc(context, "slow"));
                }));
  }

  @Test
  void guardThatMariaDbHidesIsSealedThroughItsWriter() {
    other.setUrl(MARIADB_READER);
    application
        .withBean("writer", DataSource.class, () -> pool(MARIADB))
        .run(context ->
            underLease(
                context,
                () -> {
                  read(context);
                  requireSealed(MARIADB);
                }));
  }

  private static void read(ApplicationContext context) {
    assertThat(jdbc(context, "other").queryForObject("SELECT 1", Integer.class)).isOne();
  }
}
