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
import java.sql.Statement;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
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

/** Runs the fenced blocks that blocks_test.go dictates, in the protocol of blocktest.Runner. */
final class Blocks {
  private static final Scanner INPUT = new Scanner(System.in, StandardCharsets.UTF_8);
  private static final Map<String, ApplicationContext> APPLICATIONS = new HashMap<>();

  private final Client client;
  private final String helper;
  private final String url;
  private final ApplicationContext context;
  private final DataSource pool;
  private boolean committedItself;
  private SQLException timeout;

  private Blocks(Client client, String helper, String url) {
    this.client = client;
    this.helper = helper;
    this.url = url;
    boolean jpa = helper.equals("spring-jpa");
    context = APPLICATIONS.computeIfAbsent(jpa + url, key -> start(jpa));
    pool =
        switch (helper) {
          case "unpooled" -> new DriverManagerDataSource(url);
          case "druid" -> druid(url);
          default -> context.getBean(DataSource.class);
        };
  }

  public static void main(String[] args) {
    try (Client client = Client.builder().endpoints(args[0]).build()) {
      while (INPUT.hasNextLine()) {
        Map<String, Object> start = new Yaml().load(INPUT.nextLine()); // JSON is YAML
        String[] helperAndUrl = start.get("helper").toString().split(" ", 2);
        Lease lease = client.hold(start.get("resource").toString(), HoldOptions.noWait());
        var block = new Blocks(client, helperAndUrl[0], helperAndUrl[1]);
        System.out.println(block.outcome(lease));
        lease.release();
        System.out.println(block.writeLater(INPUT.nextLine().split(" ", 2)[1]));
      }
    }
  }

  private String outcome(Lease lease) {
    try {
      run(lease);
      return "success";
    } catch (RuntimeException e) {
      return (meansRollback(e) ? "rolled-back " : "unknown ") + e.toString().replace('\n', ' ');
    }
  }

  private String writeLater(String sql) {
    try (Connection connection = pool.getConnection()) {
      execute(connection, sql);
      return "next";
    } catch (SQLException e) {
      return e.toString().replace('\n', ' ');
    } finally {
      if (pool instanceof DruidDataSource druid) {
        druid.close();
      }
    }
  }

  /** In Spring, an exception that is not Highwater's means what it does without the starter. */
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

  private static DataSource druid(String url) {
    var pool = new DruidDataSource();
    pool.setUrl(url);
    return pool;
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
      String[] stepAndSql = INPUT.nextLine().split(" ", 2);
      String step = stepAndSql[0];
      boolean commitsImplicitly = step.equals("truncate") && !url.startsWith("jdbc:postgresql:");
      committedItself |= step.equals("commit") || commitsImplicitly;
      switch (step) {
        case "write", "truncate", "export", "deadlock" -> execute(connection, stepAndSql[1]);
        case "error" -> {
          try {
            execute(connection, stepAndSql[1]);
          } catch (SQLException expected) {
            // The job carries on.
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
