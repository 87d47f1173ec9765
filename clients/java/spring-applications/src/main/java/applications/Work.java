package applications;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.interceptor.MatchAlwaysTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * The job under test, which adds to an account by reading it and writing it back. Without fencing,
 * it would overwrite another holder's update between the two.
 */
final class Work implements AutoCloseable {
  /** The ways in which applications reach their database. */
  enum Access {
    TRANSACTION,
    INNER_TRANSACTION,
    READ_ONLY_THEN_WRITE,
    AUTO_COMMIT,
    AUTO_COMMIT_BATCH,
    OWN_CONNECTION,
    AFTER_COMMIT_CALLBACK,
    SECOND_POOL,
    JPA_TRANSACTION,
    JPA_FIND_THEN_SAVE,
    JPA_OWN_ENTITY_MANAGER,
    JPA_BATCH,
    JPA_EARLY_ENTITY,
    JPA_EARLY_VERSIONED_PARENT,
    JPA_EARLY_PERSISTENCE_CONTEXT,
    OTHER_SOURCE;

    boolean needsJpa() {
      return name().startsWith("JPA_");
    }

    /**
     * Reports whether this way of access can write without a transaction manager or the
     * JdbcTemplate bean.
     */
    boolean writesOutsideSpring() {
      return switch (this) {
        case OWN_CONNECTION,
            AFTER_COMMIT_CALLBACK,
            JPA_OWN_ENTITY_MANAGER,
            JPA_BATCH,
            JPA_EARLY_PERSISTENCE_CONTEXT ->
            true;
        default -> false;
      };
    }

    /**
     * Reports whether this way of access reads before it presents a token, so that only the seal
     * stops a stalled earlier holder.
     */
    boolean reliesOnTheSeal() {
      return this == READ_ONLY_THEN_WRITE || this == SECOND_POOL || this == OTHER_SOURCE;
    }

    /**
     * Reports whether this way of access reads before it has the lease, and so must fail if a
     * competitor writes in between.
     */
    boolean readsEarly() {
      return name().startsWith("JPA_EARLY_");
    }
  }

  static final int AMOUNT = 5;
  private static final String UPDATE = "UPDATE accounts SET amount = ? WHERE id = ?";

  private final ApplicationContext context;
  private final JdbcTemplate sql;
  private final String id;
  private final Runnable afterRead;
  private EntityManager own;

  Work(ApplicationContext context, String id, Runnable afterRead) {
    this.context = context;
    this.sql = context.getBean(JdbcTemplate.class);
    this.id = id;
    this.afterRead = afterRead;
  }

  /**
   * Runs the part of the job that comes before the lease is taken, and returns the part that runs
   * under the lease.
   */
  Runnable prepare(Access access, String propagation) {
    return switch (access) {
      case TRANSACTION -> () -> in(propagation, () -> add(sql));
      case INNER_TRANSACTION -> () -> in("REQUIRED", () -> in(propagation, () -> add(sql)));
      case READ_ONLY_THEN_WRITE ->
          () -> {
            int amount = readOnly(() -> read(sql));
            in("REQUIRED", () -> sql.update(UPDATE, amount + AMOUNT, id));
          };
      case AUTO_COMMIT -> () -> add(sql);
      case AUTO_COMMIT_BATCH ->
          () ->
              sql.batchUpdate(
                  "/* batch */ " + UPDATE,
                  List.<Object[]>of(new Object[] {read(sql) + AMOUNT, id}));
      case OWN_CONNECTION -> this::addOnOwnConnection;
      case AFTER_COMMIT_CALLBACK -> () -> in("REQUIRED", () -> afterCommit(() -> add(sql)));
      case SECOND_POOL ->
          () -> add(new JdbcTemplate(context.getBean("secondPool", DataSource.class)));
      case OTHER_SOURCE -> this::addAfterReadingOtherSource;
      case JPA_TRANSACTION -> () -> in("REQUIRED", () -> change(shared().find(Account.class, id)));
      case JPA_FIND_THEN_SAVE ->
          () -> save(change(readOnly(() -> shared().find(Account.class, id))));
      case JPA_OWN_ENTITY_MANAGER ->
          () -> {
            own = factory().createEntityManager();
            changeInOwnTransaction();
          };
      case JPA_BATCH -> this::runBatch;
      case JPA_EARLY_ENTITY -> {
        Account early = shared().find(Account.class, id);
        yield () -> save(change(early));
      }
      case JPA_EARLY_VERSIONED_PARENT -> {
        VersionedAccount early = shared().find(VersionedAccount.class, id);
        yield () -> {
          afterRead.run();
          early.amount += AMOUNT;
          early.lines.removeIf(line -> line.id.endsWith("old-2"));
          save(early);
        };
      }
      case JPA_EARLY_PERSISTENCE_CONTEXT -> {
        own = factory().createEntityManager();
        own.find(Account.class, id);
        yield this::changeInOwnTransaction;
      }
    };
  }

  void in(String propagation, Runnable work) {
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    template.setPropagationBehaviorName("PROPAGATION_" + propagation);
    template.executeWithoutResult(status -> work.run());
  }

  static void afterCommit(Runnable action) {
    TransactionSynchronizationManager.registerSynchronization(
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            action.run();
          }
        });
  }

  /**
   * Reads the account, so that it is in the current transaction's snapshot and, with JPA, its
   * cache.
   */
  void touch(boolean jpa) {
    sql.queryForList("SELECT amount FROM accounts WHERE id = ?", id);
    if (jpa) {
      shared().find(Account.class, id);
    }
  }

  void overwrite() {
    in("REQUIRED", () -> sql.update(UPDATE, 0, id));
  }

  private <T> T readOnly(Supplier<T> query) {
    var template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
    template.setReadOnly(true);
    return template.execute(status -> query.get());
  }

  private int read(JdbcTemplate jdbc) {
    int amount = jdbc.queryForObject("SELECT amount FROM accounts WHERE id = ?", Integer.class, id);
    afterRead.run();
    return amount;
  }

  private void add(JdbcTemplate jdbc) {
    jdbc.update(UPDATE, read(jdbc) + AMOUNT, id);
  }

  private void addAfterReadingOtherSource() {
    var other = new JdbcTemplate(context.getBean("other", DataSource.class));
    other.execute("SELECT 1");
    int amount = read(context.getBean(Design.class).other().isForeign() ? sql : other);
    in("REQUIRED", () -> sql.update(UPDATE, amount + AMOUNT, id));
  }

  private void addOnOwnConnection() {
    try (Connection connection = context.getBean(DataSource.class).getConnection()) {
      connection.setAutoCommit(false);
      var jdbc = new JdbcTemplate(new SingleConnectionDataSource(connection, true));
      var savepoint = connection.setSavepoint();
      add(jdbc);
      // This also withdraws the token that was presented for the first write.
      connection.rollback(savepoint);
      add(jdbc);
      connection.commit();
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
  }

  private Account change(Account account) {
    afterRead.run();
    account.amount += AMOUNT;
    account.tags.add("new");
    return account;
  }

  private void save(Object entity) {
    in("REQUIRED", () -> shared().merge(entity));
  }

  private void changeInOwnTransaction() {
    own.getTransaction().begin();
    change(own.find(Account.class, id));
    own.getTransaction().commit();
  }

  private void runBatch() {
    List<Throwable> failures =
        BatchJob.run(
            factory(),
            this::withMetadataTransactions,
            context.getBean(PlatformTransactionManager.class),
            "from Line where id like :prefix order by id",
            Map.of("prefix", id + "/old-%"),
            line -> {
              afterRead.run();
              line.amount += AMOUNT;
              return line;
            });
    if (!failures.isEmpty()) {
      throw new IllegalStateException("the batch job failed", failures.get(0));
    }
  }

  /**
   * Wraps the job repository's calls in JDBC transactions, as Spring Batch does for its JDBC job
   * repository. Returns the repository unchanged if the application's {@link Design} has no
   * separate transaction manager for Spring Batch's metadata.
   */
  private Object withMetadataTransactions(Object repository) {
    TransactionManager manager =
        switch (context.getBean(Design.class).batchMetadata()) {
          case NONE -> null;
          case BEAN -> context.getBean("metadataManager", TransactionManager.class);
          case NOT_A_BEAN -> new JdbcTransactionManager(context.getBean(DataSource.class));
        };
    if (manager == null) {
      return repository;
    }
    var proxy = new ProxyFactory(repository);
    proxy.addAdvice(
        new TransactionInterceptor(manager, new MatchAlwaysTransactionAttributeSource()));
    return proxy.getProxy();
  }

  private EntityManagerFactory factory() {
    return context.getBean(EntityManagerFactory.class);
  }

  private EntityManager shared() {
    return SharedEntityManagerCreator.createSharedEntityManager(factory());
  }

  @Override
  public void close() {
    if (own != null) {
      try (EntityManager closing = own) {
        if (closing.getTransaction().isActive()) {
          closing.getTransaction().rollback();
        }
      }
    }
  }
}
