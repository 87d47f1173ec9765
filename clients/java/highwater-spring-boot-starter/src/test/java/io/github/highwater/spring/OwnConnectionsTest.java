package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.RowMapperResultSetExtractor;
import org.springframework.jdbc.core.StatementCallback;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** Writes that no transaction manager sees. */
@ParameterizedClass
@MethodSource("io.github.highwater.spring.TestApplication#urls")
class OwnConnectionsTest extends DatabaseFixture {
  OwnConnectionsTest(String url) {
    super(url, "jdbc");
  }

  @Test
  void autoCommitWriteIsFenced() {
    leases.run(
        lease,
        () -> {
          add(5);
          successorAdds(7);
          assertThatThrownBy(() -> add(50)).isInstanceOf(StaleTokenException.class);
        });
    assertThatThrownBy(() -> add(50)).hasStackTraceContaining("fence unclaimed");
    assertThat(amount()).isEqualTo(112);
  }

  @Test
  void failedAutoCommitWriteKeepsItsErrorAndTheConnectionsMode() throws SQLException {
    try (Connection connection = leases.call(lease, this::borrow)) {
      leases.run(
          lease,
          () -> {
            assertThatThrownBy(
                    () -> on(connection).update("INSERT INTO invoices VALUES (?, 0)", id))
                .isInstanceOf(DuplicateKeyException.class);
            add(connection, 5);
          });
      assertThat(connection.getAutoCommit()).isTrue();
      assertThat(amount()).isEqualTo(105);
    }
  }

  @Test
  void autoCommitWriteReturnsAllOfItsRows() {
    String insert = "INSERT INTO guarded_lines VALUES (ID, 1), (ID, 2), (ID, 3) RETURNING n";
    StatementCallback<List<Integer>> work =
        statement -> {
          statement.setFetchSize(1);
          statement.execute(insert.replace("ID", "'" + id + "'"));
          return new RowMapperResultSetExtractor<>((row, index) -> row.getInt(1))
              .extractData(statement.getResultSet());
        };
    assertThat(leases.call(lease, () -> sql.execute(work))).containsExactly(1, 2, 3);
  }

  @Test
  void ownTransactionCannotCommitAfterALoss() throws SQLException {
    try (Connection connection = leases.call(lease, this::borrow)) {
      connection.setAutoCommit(false);
      leases.run(lease, () -> add(connection, 5));
      client.expire(id);
      assertThatThrownBy(connection::commit).isInstanceOf(LeaseLostException.class);
      connection.setAutoCommit(true);
    }
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void restoringAutoCommitCannotCommitAfterALoss() throws SQLException {
    try (Connection connection = leases.call(lease, this::borrow)) {
      connection.setAutoCommit(false);
      leases.run(lease, () -> add(connection, 5));
      client.expire(id);
      assertThatThrownBy(() -> connection.setAutoCommit(true))
          .isInstanceOf(LeaseLostException.class);
    }
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void connectionGetsATokenOnlyIfItIsBorrowedAndUsedUnderTheLease() throws SQLException {
    try (Connection before = borrow();
        Connection during = leases.call(lease, this::borrow)) {
      assertThatThrownBy(() -> leases.run(lease, () -> add(before, 5)))
          .hasStackTraceContaining("fence unclaimed");
      assertThatThrownBy(() -> add(during, 5)).hasStackTraceContaining("fence unclaimed");
    }
  }

  @Test
  void transactionBegunInSqlIsNotCommittedEarly() throws SQLException {
    try (Connection connection = leases.call(lease, this::borrow)) {
      leases.run(
          lease,
          () -> {
            on(connection).execute("BEGIN");
            on(connection).update("INSERT INTO notes VALUES (?)", id);
            on(connection).execute("ROLLBACK");
          });
    }
    assertThat(sql.queryForList("SELECT id FROM notes WHERE id = ?", id)).isEmpty();
  }

  @Test
  void fencedRunWorksUnderALease() {
    leases.run(lease, () -> Fenced.run(pool, lease, connection -> add(connection, 5)));
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void leaseThatIsHandedOverLeavesItsThread() {
    String name = id + "/2";
    Runnable insert = () -> sql.update("INSERT INTO invoices VALUES (?, 0)", name);
    assertThat(leases.tryOpen(name, HoldOptions.noWait())).isPresent();
    try (Lease handed = LeaseScope.handOver()) {
      assertThatThrownBy(insert::run).hasStackTraceContaining("fence unclaimed");
      CompletableFuture.runAsync(() -> leases.run(handed, insert)).join();
    }
    assertThat(sql.queryForList("SELECT id FROM invoices WHERE id = ?", name)).hasSize(1);
  }

  private Connection borrow() {
    try {
      return pool.getConnection();
    } catch (SQLException e) {
      throw new AssertionError(e);
    }
  }

  private void add(Connection connection, int amount) {
    on(connection).update("UPDATE invoices SET amount = amount + ? WHERE id = ?", amount, id);
  }

  private static JdbcTemplate on(Connection connection) {
    return new JdbcTemplate(new SingleConnectionDataSource(connection, true));
  }
}
