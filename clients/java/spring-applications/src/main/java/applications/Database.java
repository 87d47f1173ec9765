package applications;

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import io.github.highwater.jdbc.Guards;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.sql.Connection;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * Prepares and observes a database from outside the application, and writes to it as a competing
 * lease holder.
 */
final class Database {
  static final int COMPETITORS_AMOUNT = 1000;

  /** An account with its lines and tags. The total is the sum of all their amounts. */
  record State(int total, List<String> lines, List<String> tags) {}

  private final String url;
  private final String replicaUrl;
  private final DataSource dataSource;
  private final JdbcTemplate sql;
  private final JdbcTemplate replica; // null if the replica is the primary itself
  private final Client client; // null without a guard

  Database(String name, Client client) {
    url = url("TEST_PRIMARY_URL", name);
    replicaUrl = url("TEST_REPLICA_URL", name);
    this.client = client;
    dataSource = new SingleConnectionDataSource(url, true);
    sql = new JdbcTemplate(dataSource);
    replica =
        url.equals(replicaUrl)
            ? null
            : new JdbcTemplate(new SingleConnectionDataSource(replicaUrl, true));
  }

  /** Returns the URL of a database on the server that an environment variable names. */
  static String url(String variable, String name) {
    return System.getenv(variable).replace("DATABASE", name);
  }

  String url() {
    return url;
  }

  String replicaUrl() {
    return replicaUrl;
  }

  void createAccount(String id) {
    write(
        id,
        "INSERT INTO accounts VALUES (ID, 100, 0)",
        "INSERT INTO account_lines VALUES (concat(ID, '/old-1'), 0, ID), (concat(ID, '/old-2'), 0, ID)",
        "INSERT INTO tags VALUES (ID, 'old')");
  }

  /**
   * Writes to an account as a competing holder, after ending any current lease. Adds to the
   * account's amount or, with {@code onChildren}, inserts a line and a tag.
   */
  void compete(String id, boolean onChildren) {
    client.get(id).ifPresent(holder -> endLease(id, holder.token()));
    if (onChildren) {
      write(
          id,
          "INSERT INTO account_lines VALUES (concat(ID, '/rival'), " + COMPETITORS_AMOUNT + ", ID)",
          "INSERT INTO tags VALUES (ID, 'rival')");
    } else {
      write(
          id,
          "UPDATE accounts SET amount = amount + "
              + COMPETITORS_AMOUNT
              + ", version = version + 1 WHERE id = ID");
    }
  }

  /**
   * Acts as a stalled earlier holder, by taking and losing the account's lease. The returned action
   * presents the old token, and fails unless the job's seal makes the guard reject it.
   */
  Runnable stallAsHolder(String id) {
    Lease lease = client.hold(id, HoldOptions.noWait().ttl(Duration.ofHours(1)));
    endLease(id, lease.token());
    return () -> {
      try {
        Fenced.run(dataSource, lease, connection -> {});
      } catch (StaleTokenException sealed) {
        return;
      }
      throw new AssertionError("an earlier holder could still write after the job's read");
    };
  }

  State state(String id) {
    return new State(
        sql.queryForObject(
            "SELECT a.amount + (SELECT coalesce(sum(l.amount), 0) FROM account_lines l WHERE l.account_id = a.id) FROM accounts a WHERE a.id = ?",
            Integer.class,
            id),
        sql.queryForList(
            "SELECT replace(id, account_id, '') FROM account_lines WHERE account_id = ? ORDER BY 1",
            String.class,
            id),
        sql.queryForList("SELECT tag FROM tags WHERE account_id = ? ORDER BY 1", String.class, id));
  }

  /** Lets the replica receive an account, and then keeps all later writes from it. */
  void freezeReplica(String id) {
    if (replica != null) {
      replica.execute("SELECT pg_wal_replay_resume()");
      Wait.until(
          "the replica to catch up",
          () -> !replica.queryForList("SELECT 1 FROM accounts WHERE id = ?", id).isEmpty());
      replica.execute("SELECT pg_wal_replay_pause()");
      Wait.until(
          "the replica to pause",
          () ->
              "paused"
                  .equals(
                      replica.queryForObject(
                          "SELECT pg_get_wal_replay_pause_state()", String.class)));
    }
  }

  private void write(String id, String... statements) {
    Fenced.Work work =
        connection -> {
          try (Statement statement = connection.createStatement()) {
            for (String text : statements) {
              statement.execute(text.replace("ID", "'" + id + "'"));
            }
          }
        };
    if (client == null) {
      sql.execute((Connection connection) -> {
        work.run(connection);
        return null;
      });
      return;
    }
    try (Lease lease = client.hold(id, HoldOptions.noWait().seal(Guards.of(dataSource)))) {
      Fenced.run(dataSource, lease, work);
    }
  }

  /**
   * Releases a lease behind its holder's back. The holder learns of that only later, as it would of
   * an expiry while its process was paused.
   */
  private static void endLease(String name, long token) {
    String node = Objects.requireNonNull(System.getenv("HIGHWATER_ENDPOINTS"));
    try {
      var request =
          (HttpURLConnection)
              URI.create(node + "/v1/leases/" + name + "?token=" + token).toURL().openConnection();
      request.setRequestMethod("DELETE");
      request.getInputStream().close();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
