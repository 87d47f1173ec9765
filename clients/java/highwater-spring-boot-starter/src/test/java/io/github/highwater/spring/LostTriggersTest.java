package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** On MariaDB, the starter must call the check itself, long after the lease's seal. */
class LostTriggersTest extends DatabaseFixture {
  private static final String GONE = "uninstall --table billing.gone";

  LostTriggersTest() {
    super(url(), "jdbc");
  }

  private static String url() {
    return Arrays.stream(TestApplication.urls())
        .filter(url -> url.startsWith("jdbc:mariadb:"))
        .findFirst()
        .orElseThrow();
  }

  @Test
  void sealedLeaseNoticesThatItsTableIsGone() {
    var operator =
        new JdbcTemplate(new DriverManagerDataSource(url().replace("user=app", "user=operator")));
    String[] lists = {"protected", "watched", "prefixes"};
    leases.run(
        lease,
        () -> {
          // What a guarded table with this lease's prefix leaves when it is dropped.
          for (String list : lists) {
            operator.update("INSERT INTO fence." + list + " VALUES ('billing', 'gone', ?)", id);
          }
          try {
            Throwable refusal = null;
            while (refusal == null) { // until the seal's pass has expired
              refusal = catchThrowable(() -> in("REQUIRED", status -> add(0)));
            }
            assertThat(refusal).hasStackTraceContaining(GONE);
            assertThatThrownBy(() -> in("REQUIRED", status -> add(1)))
                .hasStackTraceContaining(GONE);
            assertThatThrownBy(() -> add(2)).hasStackTraceContaining(GONE);
            assertThatThrownBy(() -> addInOwnTransaction(true)).hasStackTraceContaining(GONE);
            assertThatThrownBy(() -> addInOwnTransaction(false)).hasStackTraceContaining(GONE);
          } finally {
            for (String list : lists) {
              operator.update("DELETE FROM fence." + list + " WHERE table_name = 'gone'");
            }
          }
          add(5);
        });
    assertThat(amount()).isEqualTo(105);
  }

  private void addInOwnTransaction(boolean callsCommit) throws SQLException {
    try (Connection connection = pool.getConnection();
        var update = connection.prepareStatement("UPDATE invoices SET amount = 0 WHERE id = ?")) {
      connection.setAutoCommit(false);
      update.setString(1, id);
      update.executeUpdate();
      if (callsCommit) {
        connection.commit();
      }
      connection.setAutoCommit(true);
    }
  }
}
