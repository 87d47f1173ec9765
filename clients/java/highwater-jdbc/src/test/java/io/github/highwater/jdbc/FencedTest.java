package io.github.highwater.jdbc;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.util.DriverDataSource;
import io.github.highwater.GuardBusyException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.StaleTokenException;
import io.github.highwater.UnavailableException;
import io.github.highwater.testing.TestClient;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs on the databases that servers_test.go prepares. */
@Tag("servers")
@Timeout(180)
@ParameterizedClass
@MethodSource("urls")
class FencedTest {
  private final TestClient client = new TestClient();
  private final String id = UUID.randomUUID().toString();
  private final Lease lease = client.hold(id, HoldOptions.noWait());
  private final TestClient successors = new TestClient();
  private final HikariDataSource pool = new HikariDataSource();
  private final HikariDataSource rival = new HikariDataSource();
  private final String url;
  private final boolean postgres;

  FencedTest(String url) {
    this.url = url;
    postgres = url.startsWith("jdbc:postgresql:");
    for (var each : List.of(pool, rival)) {
      each.setJdbcUrl(url);
      each.setMaximumPoolSize(1);
    }
  }

  static String[] urls() {
    return System.getenv("TEST_JDBC_URLS").split(" ");
  }

  @BeforeEach
  void insertInvoice() {
    Fenced.run(
        rival,
        lease,
        c -> Statements.execute(c, "INSERT INTO invoices VALUES ('" + id + "', 100)"));
  }

  @AfterEach
  void close() {
    pool.close();
    rival.close();
    client.close();
    successors.close();
  }

  @Test
  void lateWriteIsRefusedAfterTheSuccessorsSeal() throws Exception {
    Lease successor = successor();
    Guards.of(rival).seal(successor, Duration.ofMinutes(1));
    assertThat(lease.isHeld()).isTrue();
    assertThatThrownBy(() -> Fenced.run(pool, lease, c -> add(c, 5)))
        .isInstanceOfSatisfying(
            StaleTokenException.class, e -> assertThat(e.highWater()).isEqualTo(successor.token()));
    assertThat(lease.isHeld()).isFalse();
    Fenced.run(pool, successor, c -> add(c, 7));
    assertThat(amount()).isEqualTo(107);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void evictedHolderLosesItsWriteAndKeepsItsPool(boolean writesAgain) throws Exception {
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  Fenced.run(rival, successor(), other -> add(other, 7));
                  if (writesAgain) {
                    add(c, 5);
                  }
                }))
        .isInstanceOf(EvictedException.class);
    assertThatThrownBy(() -> Fenced.run(pool, lease, c -> add(c, 5)))
        .isInstanceOf(StaleTokenException.class);
    assertThat(amount()).isEqualTo(107);
  }

  @Test
  void strictIsolationRestartsOnlyTheClaim() throws Exception {
    pool.setTransactionIsolation("TRANSACTION_REPEATABLE_READ");
    var runs = new AtomicInteger();
    try (Connection stalled = DriverManager.getConnection(url)) {
      stalled.setAutoCommit(false);
      Claim.present(stalled, List.of(lease));
      add(stalled, 5);
      Fenced.run(
          pool,
          successor(),
          c -> {
            runs.incrementAndGet();
            assertThat(c.getTransactionIsolation())
                .isEqualTo(Connection.TRANSACTION_REPEATABLE_READ);
            add(c, 7);
          });
      assertThatThrownBy(stalled::commit).isInstanceOf(SQLException.class);
    }
    assertThat(runs).hasValue(1);
    assertThat(amount()).isEqualTo(107);
  }

  @Test
  void blockedSealIsBusyOrEndsAtItsLimit() {
    Lease successor = successor();
    Fenced.run(
        rival,
        successor,
        c -> {
          assertThatThrownBy(() -> Guards.of(pool).seal(successor, Duration.ofMinutes(1)))
              .isInstanceOf(GuardBusyException.class);
          assertThatThrownBy(() -> Guards.of(pool).seal(successor, Duration.ofMillis(200)))
              .isInstanceOf(UnavailableException.class);
        });
  }

  @Test
  void failedWorkIsRolledBackWithItsOwnError() throws Exception {
    var another = new IllegalStateException(new SQLException("another connection broke", "08006"));
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  throw another;
                }))
        .isSameAs(another);
    var error = new StackOverflowError();
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  throw error;
                }))
        .isSameAs(error);
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void failedRollbackEndsTheSession() throws Exception {
    var failure = new IllegalStateException("the job failed");
    Callable<?> refuse =
        () -> {
          throw new SQLException("the rollback was refused", "HY000");
        };
    Fenced.Work work =
        c -> {
          add(c, 5);
          throw failure;
        };
    try (Connection c = DriverManager.getConnection(url)) {
      DataSource keeping =
          lending(lending(c, "rollback", refuse).getConnection(), "close", () -> null);
      assertThatThrownBy(() -> Fenced.run(keeping, lease, work)).isSameAs(failure);
      assertThatThrownBy(c::commit).isInstanceOf(SQLException.class);
    }
    DataSource pooled = lending(pool.getConnection(), "rollback", refuse);
    assertThatThrownBy(() -> Fenced.run(pooled, lease, work)).isSameAs(failure);
    Fenced.run(pool, lease, c -> add(c, 7));
    assertThat(amount()).isEqualTo(107);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void openStreamDoesNotHideTheOutcome(boolean commits) throws Exception {
    Fenced.Work work =
        c -> {
          add(c, 5);
          if (commits) {
            Statements.execute(c, "COMMIT");
          }
          Statement stream = c.createStatement();
          stream.setFetchSize(url.startsWith("jdbc:mysql:") ? Integer.MIN_VALUE : 1);
          assertThat(stream.executeQuery("SELECT 1 UNION SELECT 2").next()).isTrue();
          Statements.execute(c, "INSERT INTO notes VALUES (NULL)");
        };
    assertThatThrownBy(() -> Fenced.run(pool, lease, work))
        .isInstanceOf(commits ? OutcomeUnknownException.class : UncheckedSqlException.class);
    Fenced.run(pool, lease, c -> add(c, 7));
    assertThat(amount()).isEqualTo(commits ? 112 : 107);
  }

  @Test
  void lostLeaseCannotCommit() throws Exception {
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  client.expire(id);
                }))
        .isExactlyInstanceOf(LeaseLostException.class);
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void eachRowNeedsItsOwnLeaseWhateverItsName() throws Exception {
    Lease other = client.hold(id + "/'\\?{é😀}", HoldOptions.noWait().holder("o'brien"));
    Fenced.Work both =
        c -> {
          add(c, 5);
          try (var insert = c.prepareStatement("INSERT INTO invoices VALUES (?, 0)")) {
            insert.setString(1, other.resource());
            insert.execute();
          }
        };
    assertThatThrownBy(() -> Fenced.run(pool, lease, both)).isInstanceOf(NoTokenException.class);
    Fenced.run(pool, List.of(other, lease), both);
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void ignoredErrorIsReportedIfItAbortedTheTransaction() throws Exception {
    Throwable error =
        catchThrowable(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  assertThatThrownBy(() -> Statements.execute(c, "INSERT INTO notes VALUES (NULL)"))
                      .isInstanceOf(SQLException.class);
                }));
    if (postgres) {
      assertThat(error).isInstanceOf(UncheckedSqlException.class).hasMessageContaining("aborted");
    } else {
      assertThat(error).isNull();
    }
    assertThat(amount()).isEqualTo(postgres ? 100 : 105);
  }

  @Test
  void workThatEndsItsTransactionIsReported() throws Exception {
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 5);
                  c.rollback();
                }))
        .isInstanceOf(OutcomeUnknownException.class);
    assertThatThrownBy(() ->
            Fenced.run(
                pool,
                lease,
                c -> {
                  add(c, 7);
                  c.commit();
                  client.expire(id);
                }))
        .isInstanceOf(OutcomeUnknownException.class);
    assertThat(amount()).isEqualTo(107);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void restOfAnEndedTransactionCommitsOnlyWithACurrentToken(boolean takenOver) throws Exception {
    Fenced.Work work =
        c -> {
          c.commit();
          if (takenOver) {
            Guards.of(rival).seal(successor(), Duration.ofMinutes(1));
          }
          Statements.execute(c, "INSERT INTO notes VALUES ('" + id + "')");
        };
    assertThatThrownBy(() -> Fenced.run(pool, lease, work))
        .isInstanceOf(OutcomeUnknownException.class);
    try (Connection c = rival.getConnection()) {
      assertThat(Statements.queryValue(c, "SELECT count(*) FROM notes WHERE id = '" + id + "'"))
          .isEqualTo(takenOver ? "0" : "1");
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"commit", "auto-commit", "SQL"})
  void failureAfterTheWorksCommitIsNotReportedAsARollback(String how) throws Exception {
    Fenced.Work work =
        c -> {
          add(c, 5);
          switch (how) {
            case "commit" -> c.commit();
            case "auto-commit" -> c.setAutoCommit(true);
            default -> Statements.execute(c, "COMMIT");
          }
          String endSession =
              postgres ? "SELECT pg_terminate_backend(pg_backend_pid())" : "KILL CONNECTION_ID()";
          Statements.execute(c, how.equals("SQL") ? "INSERT INTO notes VALUES (NULL)" : endSession);
        };
    assertThatThrownBy(() -> Fenced.run(pool, lease, work))
        .isInstanceOf(OutcomeUnknownException.class);
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void workWithoutAPoolGetsTheDriversOwnClass() throws Exception {
    var unpooled = new DriverDataSource(url, null, new Properties(), null, null);
    try (Connection own = unpooled.getConnection()) {
      Fenced.run(unpooled, lease, c -> assertThat(c).hasSameClassAs(own));
    }
  }

  @Test
  void savepointsAndQueryTimeoutsKeepTheClaim() throws Exception {
    Fenced.run(
        pool,
        lease,
        c -> {
          Savepoint savepoint = c.setSavepoint();
          add(c, 50);
          c.rollback(savepoint);
          try (Statement timed = c.createStatement()) {
            timed.setQueryTimeout(60);
            timed.execute("UPDATE invoices SET amount = amount + 1 WHERE id = '" + id + "'");
          }
          add(c, 5);
        });
    assertThat(amount()).isEqualTo(106);
  }

  @Test
  void openTransactionIsRefusedAndLeftAlone() throws Exception {
    Fenced.run(
        pool,
        lease,
        c -> {
          add(c, 5);
          DataSource same = lending(c, "close", () -> null);
          assertThatIllegalStateException()
              .isThrownBy(() -> Fenced.run(same, lease, inner -> add(inner, 50)));
          assertThatIllegalStateException()
              .isThrownBy(() -> Guards.of(same).seal(lease, Duration.ofMinutes(1)));
          assertThat(amount()).isEqualTo(100);
          add(c, 1);
        });
    assertThat(amount()).isEqualTo(106);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void connectionKeepsItsSettings(boolean autoCommit) throws Exception {
    try (Connection c = DriverManager.getConnection(url)) {
      c.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
      c.setAutoCommit(autoCommit);
      DataSource same = lending(c, "close", () -> null);
      Guards.of(same).seal(lease, Duration.ofMinutes(1));
      Fenced.run(same, lease, inner -> add(inner, 5));
      assertThat(amount()).isEqualTo(105);
      assertThat(c.getAutoCommit()).isEqualTo(autoCommit);
      assertThat(c.getNetworkTimeout()).isZero();
      assertThat(c.getTransactionIsolation()).isEqualTo(Connection.TRANSACTION_SERIALIZABLE);
      assertThatThrownBy(() -> add(c, 5)).hasMessageContaining("fence unclaimed");
    }
  }

  @Test
  void sessionThatEndsAtTheCommitHasAnUnknownOutcome() throws Exception {
    Connection c = pool.getConnection();
    DataSource stalling =
        lending(
            c,
            "commit",
            () -> {
              Guards.of(rival).seal(successor(), Duration.ofMinutes(1));
              c.commit();
              return null;
            });
    assertThatThrownBy(() -> Fenced.run(stalling, lease, inner -> add(inner, 5)))
        .isInstanceOf(OutcomeUnknownException.class);
  }

  @ParameterizedTest
  @ValueSource(strings = {"schema", "init", "test"})
  void transactionOfThePoolsOwnStatementsIsCommitted(String setting) throws Exception {
    pool.setAutoCommit(false);
    switch (setting) {
      case "schema" -> pool.setSchema("public");
      case "init" ->
          pool.setConnectionInitSql(postgres ? "SET application_name = 'kept'" : "SELECT 1");
      default -> pool.setConnectionTestQuery("SELECT 1");
    }
    Guards.check(pool);
    pool.getHikariPoolMXBean().softEvictConnections();
    Guards.of(pool).seal(lease, Duration.ofMinutes(1));
    pool.getHikariPoolMXBean().softEvictConnections();
    Fenced.run(pool, lease, c -> add(c, 5));
    assertThat(amount()).isEqualTo(105);
    if (postgres && setting.equals("init")) {
      String name =
          Fenced.call(pool, lease, c -> Statements.queryValue(c, "SHOW application_name"));
      assertThat(name).isEqualTo("kept");
    }
  }

  @Test
  void holderThatBlocksItselfIsToldToSeal() {
    Lease unsealed = successor();
    Fenced.run(
        rival,
        unsealed,
        c ->
            assertThatThrownBy(() -> Fenced.run(pool, unsealed, other -> {}))
                .isInstanceOf(GuardBusyException.class)
                .hasMessageContainingAll("own transaction", "seal"));
  }

  @Test
  void readOnlyTransactionIsRefusedWithTheReason() {
    pool.setConnectionInitSql(
        postgres ? "SET default_transaction_read_only = on" : "SET SESSION TRANSACTION READ ONLY");
    pool.setReadOnly(true);
    assertThatThrownBy(() -> Fenced.run(pool, lease, c -> {}))
        .isInstanceOf(UncheckedSqlException.class)
        .hasMessageContainingAll("read-only transaction", "seal the lease");
  }

  @Test
  void userWhoCannotCallTheGuardIsToldTheRemedy() {
    pool.setJdbcUrl(url.replace("user=app", "user=reader"));
    assertThatThrownBy(() -> Guards.of(pool).seal(lease, Duration.ofMinutes(1)))
        .hasMessageContaining("highwater fence install");
  }

  /** Comes from another cluster, so that the first holder does not learn of it. */
  private Lease successor() {
    return successors.takeOver(id);
  }

  private void add(Connection c, int amount) throws SQLException {
    Statements.execute(
        c, "UPDATE invoices SET amount = amount + " + amount + " WHERE id = '" + id + "'");
  }

  private int amount() throws SQLException {
    try (Connection c = rival.getConnection()) {
      return Integer.parseInt(
          Statements.queryValue(c, "SELECT amount FROM invoices WHERE id = '" + id + "'"));
    }
  }

  /** Returns a data source of one real connection, with one method replaced. */
  static DataSource lending(Connection real, String replaced, Callable<?> replacement) {
    ClassLoader loader = FencedTest.class.getClassLoader();
    Object connection =
        Proxy.newProxyInstance(
            loader,
            new Class<?>[] {Connection.class},
            (proxy, method, args) -> {
              try {
                return method.getName().equals(replaced)
                    ? replacement.call()
                    : method.invoke(real, args);
              } catch (InvocationTargetException e) {
                throw e.getCause();
              }
            });
    return (DataSource)
        Proxy.newProxyInstance(
            loader, new Class<?>[] {DataSource.class}, (proxy, method, args) -> connection);
  }
}
