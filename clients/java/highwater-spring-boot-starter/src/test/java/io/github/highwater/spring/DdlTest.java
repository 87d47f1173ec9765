package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.MethodSource;

/** No guard sees DDL, and on MariaDB it commits the open transaction. */
@ParameterizedClass
@MethodSource("io.github.highwater.spring.TransactionsTest#managers")
class DdlTest extends DatabaseFixture {
  private final boolean postgres;

  DdlTest(String url, String manager) {
    super(url, manager);
    postgres = url.startsWith("jdbc:postgresql:");
  }

  @Test
  void transactionContinuesAfterDdl() {
    fenced(status -> {
      add(5);
      truncate();
      sql.batchUpdate("ALTER TABLE staging ADD n int", "ALTER TABLE staging DROP n");
      if (!postgres) { // failed DDL commits too
        assertThatThrownBy(() -> sql.execute("ALTER TABLE staging DROP absent"))
            .hasStackTraceContaining("absent");
      }
      add(7);
      sql.update("INSERT INTO staging VALUES (?)", id);
    });
    assertThat(amount()).isEqualTo(112);
    assertThat(staged()).containsExactly(id);
  }

  @Test
  void reloadCanSwitchForeignKeysOff() {
    String set = postgres ? "SET LOCAL lock_timeout = 1000" : "SET foreign_key_checks = ";
    fenced(status -> {
      sql.execute(set + 0);
      truncate();
      sql.execute(set + 1);
      add(5);
    });
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void savepointSurvivesWhatOnlyLooksLikeDdl() {
    fenced(status -> {
      add(5);
      sql.execute("SAVEPOINT own");
      sql.update("INSERT INTO staging VALUES (?)", id);
      sql.execute("CREATE /* x */ TEMPORARY TABLE IF NOT EXISTS scratch (n int)");
      sql.execute((postgres ? "EXPLAIN " : "") + "ANALYZE SELECT 1");
      sql.execute("ROLLBACK TO SAVEPOINT own");
    });
    assertThat(staged()).doesNotContain(id);
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void lossAfterDdlIsARollbackOnlyOnPostgres() {
    sql.update("INSERT INTO staging VALUES (?)", id);
    assertThatThrownBy(() ->
            fenced(status -> {
              truncate();
              client.expire(id);
              lease.check();
            }))
        .isInstanceOf(postgres ? LeaseLostException.class : OutcomeUnknownException.class);
    assertThat(staged().contains(id)).isEqualTo(postgres);
  }

  @Test
  void temporaryTableDoesNotSplitTheTransaction() {
    assertFails(
        LeaseLostException.class,
        "lease-lost",
        () ->
            fenced(status -> {
              add(5);
              sql.execute("CREATE TEMPORARY TABLE IF NOT EXISTS scratch (n int)");
              client.expire(id);
            }));
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void lateTransactionCannotTruncate() {
    sql.update("INSERT INTO staging VALUES (?)", id);
    assertThatThrownBy(() ->
            fenced(status -> {
              client.expire(id);
              truncate();
            }))
        .isInstanceOf(LeaseLostException.class);
    assertThat(staged()).contains(id);
  }

  @Test
  void lateStatementIsRefusedInAutoCommitMode() {
    sql.update("INSERT INTO staging VALUES (?)", id);
    leases.run(
        lease,
        () -> {
          client.expire(id);
          for (String late : List.of("TRUNCATE staging", "DROP TABLE staging", "CALL reload()")) {
            assertThatThrownBy(() -> sql.execute(late), "%s", late)
                .isInstanceOf(LeaseLostException.class);
          }
        });
    assertThat(staged()).contains(id);
  }

  @Test
  void lockedTableCanBeTruncatedWhileTheLeaseIsHeld() {
    sql.update("INSERT INTO staging VALUES (?)", id);
    leases.run(
        lease,
        () -> {
          // Each statement borrows the thread's last connection again.
          sql.execute(postgres ? "SELECT 1" : "LOCK TABLES staging WRITE");
          try {
            sql.execute("TRUNCATE staging");
            client.expire(id);
            assertThatThrownBy(() -> sql.execute("TRUNCATE staging"))
                .isInstanceOf(LeaseLostException.class);
          } finally {
            sql.execute(postgres ? "SELECT 1" : "UNLOCK TABLES");
          }
        });
    assertThat(staged()).isEmpty();
  }

  private void truncate() {
    if (manager.equals("jpa")) {
      entities.createNativeQuery("TRUNCATE TABLE staging").executeUpdate();
    } else {
      sql.execute("TRUNCATE TABLE staging");
    }
  }

  private List<String> staged() {
    return sql.queryForList("SELECT id FROM staging", String.class);
  }
}
