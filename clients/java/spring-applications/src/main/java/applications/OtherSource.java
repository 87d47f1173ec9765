package applications;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;

/**
 * Provides the bean "other": an additional data source that has no fenced transaction manager, and
 * that few jobs use.
 */
final class OtherSource implements AutoCloseable {
  /**
   * What the data source leads to. FOREIGN and FOREIGN_REPLICA lead to another database, which has
   * no guard. The other kinds stand for the application's own database.
   */
  enum Kind {
    FULL,
    DOWN,
    NONE,
    READ_ONLY,
    FOREIGN,
    LAGGING_REPLICA,
    ROUTER,
    ON_DEMAND_ROUTER,
    FOREIGN_REPLICA,
    FINAL_ROUTER;

    boolean isForeign() {
      return this == FOREIGN || this == FOREIGN_REPLICA;
    }
  }

  private static final int SHORTEST_TIMEOUT_MS = 250;

  private final HikariDataSource pool = new HikariDataSource();
  private final AtomicInteger borrows = new AtomicInteger();

  private OtherSource(Kind kind, Database database) {
    pool.setMinimumIdle(0);
    pool.setJdbcUrl(
        switch (kind) {
          case DOWN -> Database.url("TEST_PRIMARY_URL", "absent");
          case FOREIGN -> Database.url("TEST_PRIMARY_URL", "plain");
          case FOREIGN_REPLICA -> Database.url("TEST_REPLICA_URL", "plain");
          case LAGGING_REPLICA -> database.replicaUrl();
          default -> database.url();
        });
    // Make the session read-only through SQL, so that the driver's isReadOnly does not show it.
    if (kind == Kind.READ_ONLY) {
      pool.setConnectionInitSql(
          database.url().startsWith("jdbc:mariadb:")
              ? "SET SESSION TRANSACTION READ ONLY"
              : "SET default_transaction_read_only = on");
    }
    if (kind == Kind.FULL) {
      pool.setMaximumPoolSize(1);
      try {
        pool.getConnection(); // closed with the pool
      } catch (SQLException e) {
        throw new IllegalStateException(e);
      }
      pool.getHikariConfigMXBean().setConnectionTimeout(SHORTEST_TIMEOUT_MS);
    }
  }

  static void define(GenericApplicationContext beans, Kind kind, Database database) {
    if (kind == Kind.NONE) {
      return;
    }
    beans.registerBean(OtherSource.class, () -> new OtherSource(kind, database));
    beans.registerBean(
        "other", DataSource.class, () -> beans.getBean(OtherSource.class).dataSource(kind));
    // Add a transaction manager that highwater.transactions.managers does not list.
    if (kind == Kind.ON_DEMAND_ROUTER) {
      beans.registerBean(
          "otherManager",
          JdbcTransactionManager.class,
          () -> new JdbcTransactionManager(beans.getBean("other", DataSource.class)));
    }
  }

  /** Returns how often anybody has asked for a connection. */
  int borrows() {
    return borrows.get();
  }

  @Override
  public void close() {
    pool.close();
  }

  private DataSource dataSource(Kind kind) {
    return switch (kind) {
      case ROUTER -> new Router(new Counted(pool));
      case FINAL_ROUTER -> new FinalRouter(new Counted(pool));
      case ON_DEMAND_ROUTER -> new OnDemandRouter();
      // Bypass the pool, so that borrowing a connection fails at once instead of waiting.
      case DOWN -> new Counted(new DriverManagerDataSource(pool.getJdbcUrl()));
      default -> new Counted(pool);
    };
  }

  class Counted extends DelegatingDataSource {
    Counted(DataSource target) {
      super(target);
    }

    @Override
    public Connection getConnection() throws SQLException {
      borrows.incrementAndGet();
      return super.getConnection();
    }
  }

  static class Router extends AbstractRoutingDataSource {
    Router(DataSource target) {
      setTargetDataSources(Map.of("only", target));
    }

    @Override
    protected Object determineCurrentLookupKey() {
      return "only";
    }
  }

  /** A router whose class is final, as the classes of a Kotlin application are by default. */
  static final class FinalRouter extends Router {
    FinalRouter(DataSource target) {
      super(target);
    }
  }

  class OnDemandRouter extends AbstractRoutingDataSource {
    @Override
    public void afterPropertiesSet() {} // there are no targets to resolve yet

    @Override
    protected Object determineCurrentLookupKey() {
      return null;
    }

    @Override
    protected DataSource determineTargetDataSource() {
      return new Counted(pool);
    }
  }
}
