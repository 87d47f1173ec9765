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
  private boolean committedItself;

  private Blocks(Client client, String helper, String url) {
    this.client = client;
    this.helper = helper;
    this.url = url;
  }

  public static void main(String[] args) {
    try (Client client = Client.builder().endpoints(args[0]).build()) {
      while (INPUT.hasNextLine()) {
        Map<String, Object> start = new Yaml().load(INPUT.nextLine()); // JSON is YAML
        String[] helperAndUrl = start.get("helper").toString().split(" ", 2);
        Lease lease = client.hold(start.get("resource").toString(), HoldOptions.noWait());
        System.out.println(new Blocks(client, helperAndUrl[0], helperAndUrl[1]).outcome(lease));
        lease.release();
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

  /** In Spring, an exception that is not Highwater's means what it does without the starter. */
  private boolean meansRollback(RuntimeException error) {
    if (helper.startsWith("spring") && !(error instanceof HighwaterException)) {
      return !committedItself;
    }
    return Stream.concat(Stream.of(error), Stream.of(error.getSuppressed()))
        .noneMatch(OutcomeUnknownException.class::isInstance);
  }

  private void run(Lease lease) {
    boolean jpa = helper.equals("spring-jpa");
    ApplicationContext context = APPLICATIONS.computeIfAbsent(jpa + url, key -> start(jpa));
    DataSource pool = context.getBean(DataSource.class);
    LeaseTemplate leases = context.getBean(LeaseTemplate.class);
    var transaction = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    switch (helper) {
      case "pooled" -> Fenced.run(pool, lease, this::body);
      case "unpooled" -> Fenced.run(new DriverManagerDataSource(url), lease, this::body);
      case "druid" -> runWithCast(lease);
      case "spring-jdbc", "spring-jpa" ->
          leases.run(lease, () -> transaction.executeWithoutResult(status -> springBody(pool)));
      case "spring-auto-commit" -> leases.run(lease, () -> springBody(pool));
      default -> throw new AssertionError("unknown helper " + helper);
    }
  }

  private void runWithCast(Lease lease) {
    try (var pool = new DruidDataSource()) {
      pool.setUrl(url);
      Fenced.run(pool, lease, connection -> body((DruidPooledConnection) connection));
    }
  }

  private void springBody(DataSource pool) {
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
        case "write", "truncate", "export" -> execute(connection, stepAndSql[1]);
        case "error" -> {
          try {
            execute(connection, stepAndSql[1]);
          } catch (SQLException expected) {
            // The job carries on.
          }
        }
        case "begin" -> connection.setAutoCommit(false);
        case "commit" -> connection.commit();
        case "rollback" -> connection.rollback();
        case "close" -> connection.close();
        case "raise" -> throw new ArithmeticException("the job's own error");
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
