package applications;

import com.alibaba.druid.pool.DruidDataSource;
import com.alibaba.druid.pool.DruidPooledConnection;
import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.Client;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.jdbc.Fenced;
import io.github.highwater.spring.HighwaterAutoConfiguration;
import io.github.highwater.spring.LeaseTemplate;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.yaml.snakeyaml.Yaml;

/**
 * A test program that runs the fenced transactions which blocks_test.go describes on standard
 * input, and prints their outcomes. The Go type blocktest.Runner defines the protocol.
 */
final class Blocks {
  private static final BlockingQueue<String> INPUT = new LinkedBlockingQueue<>();
  private static final Map<String, ApplicationContext> APPLICATIONS = new HashMap<>();
  private static DruidDataSource druid;
  private static Thread cancellable; // the thread that is in a block

  private final Client client;
  private final String helper;
  private final String url;
  private final ApplicationContext context;
  private final DataSource pool;
  private boolean committedItself;
  private SQLException timeout;
  private Savepoint savepoint;

  private Blocks(Client client, String helper, String url, boolean continues) {
    this.client = client;
    this.helper = helper;
    this.url = url;
    boolean jpa = helper.equals("spring-jpa");
    context = APPLICATIONS.computeIfAbsent(jpa + url, key -> start(jpa));
    pool =
        switch (helper) {
          case "unpooled" -> new DriverManagerDataSource(url);
          case "druid" -> continues ? druid : newDruid(url);
          default -> context.getBean(DataSource.class);
        };
  }

  public static void main(String[] args) {
    var reader = new Thread(Blocks::readInput);
    reader.setDaemon(true);
    reader.start();
    try (Client client = Client.builder().endpoints(args[0]).build()) {
      for (String line = nextLine(); !line.isEmpty(); line = nextLine()) {
        Map<String, Object> start = new Yaml().load(line); // the line is JSON, which YAML can parse
        String[] helperAndUrl = start.get("helper").toString().split(" ", 2);
        Lease lease = client.hold(start.get("resource").toString(), HoldOptions.noWait());
        boolean continues = (Boolean) start.get("continues");
        var block = new Blocks(client, helperAndUrl[0], helperAndUrl[1], continues);
        System.out.println(block.outcome(lease));
        lease.release();
        System.out.println(block.writeLater(nextLine().split(" ", 2)[1]));
      }
    }
  }

  private static void readInput() {
    var lines = new Scanner(System.in, StandardCharsets.UTF_8);
    while (lines.hasNextLine()) {
      String line = lines.nextLine();
      if (line.equals("cancel")) {
        cancel();
      } else {
        INPUT.add(line);
      }
    }
    INPUT.add("");
  }

  /**
   * Waits for the next line of input. An interrupt does not end the wait and stays pending, as it
   * would in work that never blocks.
   */
  private static String nextLine() {
    try {
      return INPUT.take();
    } catch (InterruptedException e) {
      String line = nextLine();
      Thread.currentThread().interrupt();
      return line;
    }
  }

  private static synchronized void cancel() {
    if (cancellable != null) {
      cancellable.interrupt();
    }
    System.out.println("cancelled");
  }

  private static synchronized void setCancellable(Thread thread) {
    cancellable = thread;
    Thread.interrupted();
  }

  private String outcome(Lease lease) {
    setCancellable(Thread.currentThread());
    try {
      run(lease);
      return "success";
    } catch (RuntimeException e) {
      return (meansRollback(e) ? "rolled-back " : "unknown ") + e.toString().replace('\n', ' ');
    } finally {
      setCancellable(null);
    }
  }

  private String writeLater(String sql) {
    try (Connection connection = pool.getConnection()) {
      execute(connection, sql);
      return "next";
    } catch (SQLException e) {
      return e.toString().replace('\n', ' ');
    }
  }

  /**
   * Reports whether the error tells the application that the transaction saved nothing. Under a
   * Spring helper, an exception that is not Highwater's means a rollback, unless the block's code
   * has called commit itself. Any other error means a rollback unless it reports an unknown
   * outcome.
   */
  private boolean meansRollback(RuntimeException error) {
    if (helper.startsWith("spring") && !(error instanceof HighwaterException)) {
      return !committedItself;
    }
    return Stream.concat(Stream.of(error), Stream.of(error.getSuppressed()))
        .noneMatch(OutcomeUnknownException.class::isInstance);
  }

  private void run(Lease lease) {
    LeaseTemplate leases = context.getBean(LeaseTemplate.class);
    var transaction = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    switch (helper) {
      case "pooled", "unpooled" -> Fenced.run(pool, lease, this::body);
      case "druid" -> Fenced.run(pool, lease, lent -> body((DruidPooledConnection) lent));
      case "spring-jdbc", "spring-jpa" ->
          leases.run(lease, () -> transaction.executeWithoutResult(status -> springBody()));
      case "spring-auto-commit" -> leases.run(lease, this::springBody);
      default -> throw new AssertionError("unknown helper " + helper);
    }
  }

  private static DataSource newDruid(String url) {
    if (druid != null) {
      druid.close();
    }
    druid = new DruidDataSource();
    druid.setUrl(url);
    return druid;
  }

  private void nest() {
    var nested = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    nested.setPropagationBehavior(TransactionTemplate.PROPAGATION_NESTED);
    try {
      nested.executeWithoutResult(status -> springBody());
    } catch (UncategorizedSQLException e) {
      if (!isDuplicateKey(e.getSQLException())) {
        throw e;
      }
    }
  }

  private static boolean isDuplicateKey(SQLException error) {
    return String.valueOf(error.getSQLState()).startsWith("23");
  }

  private void springBody() {
    Connection connection = DataSourceUtils.getConnection(pool);
    try {
      body(connection);
    } catch (SQLException e) {
      throw new UncategorizedSQLException("the body", null, e);
    } finally {
      DataSourceUtils.releaseConnection(connection, pool);
    }
  }

  private void body(Connection connection) throws SQLException {
    while (true) {
      System.out.println("next");
      String[] stepAndSql = nextLine().split(" ", 2);
      String step = stepAndSql[0];
      boolean commitsImplicitly = step.equals("truncate") && !url.startsWith("jdbc:postgresql:");
      committedItself |= step.equals("commit") || commitsImplicitly;
      switch (step) {
        case "write", "truncate", "export", "deadlock" -> execute(connection, stepAndSql[1]);
        case "conflict", "sql-savepoint", "sql-undo" -> execute(connection, stepAndSql[1]);
        case "savepoint" -> savepoint = connection.setSavepoint();
        case "undo" -> connection.rollback(savepoint);
        case "nest" -> nest();
        case "duplicate" -> {
          try {
            execute(connection, stepAndSql[1]);
          } catch (SQLException e) {
            if (!isDuplicateKey(e)) {
              throw e;
            }
          }
        }
        case "error" -> {
          try {
            execute(connection, stepAndSql[1]);
          } catch (SQLException expected) {
            // Ignore the error, to test work that continues after a failed statement.
          }
        }
        case "timeout" -> {
          connection.setNetworkTimeout(Runnable::run, 20);
          try {
            execute(connection, stepAndSql[1]);
          } catch (SQLException e) {
            timeout = e;
          }
        }
        case "stream" -> {
          Statement unclosed = connection.createStatement();
          unclosed.setFetchSize(url.startsWith("jdbc:mysql:") ? Integer.MIN_VALUE : 1);
          unclosed.executeQuery(stepAndSql[1]);
        }
        case "begin" -> connection.setAutoCommit(false);
        case "commit" -> connection.commit();
        case "rollback" -> connection.rollback();
        case "close" -> connection.close();
        case "raise" -> {
          if (timeout != null) {
            throw timeout;
          }
          throw new ArithmeticException("the job's own error");
        }
        case "return" -> {
          return;
        }
        default -> throw new AssertionError("unknown step " + step);
      }
    }
  }

  private static void execute(Connection connection, String sql) throws SQLException {
    try (Statement statement = connection.createStatement()) {
      statement.execute(sql);
    }
  }

  private ApplicationContext start(boolean jpa) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(1);
    var context = new AnnotationConfigApplicationContext();
    context.register(HighwaterAutoConfiguration.class);
    context.registerBean(Client.class, () -> client);
    context.registerBean(DataSource.class, () -> pool);
    context.registerBean(
        PlatformTransactionManager.class,
        () -> {
          DataSource bean = context.getBean(DataSource.class);
          return jpa ? jpaManager(bean) : new JdbcTransactionManager(bean);
        });
    context.refresh();
    return context;
  }

  private static PlatformTransactionManager jpaManager(DataSource pool) {
    var factory = new LocalContainerEntityManagerFactoryBean();
    factory.setDataSource(pool);
    factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    factory.setManagedTypes(PersistenceManagedTypes.of());
    factory.afterPropertiesSet();
    return new JpaTransactionManager(factory.getObject());
  }
}
