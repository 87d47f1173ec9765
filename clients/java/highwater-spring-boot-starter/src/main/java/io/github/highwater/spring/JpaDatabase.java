package io.github.highwater.spring;

import jakarta.persistence.EntityManagerFactory;
import jakarta.transaction.Synchronization;
import java.sql.Connection;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;
import org.aopalliance.intercept.MethodInterceptor;
import org.hibernate.Session;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A database behind Hibernate, whose caches can predate a seal. Loaded only if JPA is present. */
final class JpaDatabase extends GuardedDatabase {
  private final JpaTransactionManager jpa;
  private final EntityManagerFactory factory;

  private JpaDatabase(JpaTransactionManager manager) {
    super(manager, manager.getDataSource());
    jpa = manager;
    factory = manager.getEntityManagerFactory();
  }

  static Optional<GuardedDatabase> of(Object manager) {
    return manager instanceof JpaTransactionManager jpa
        ? Optional.of(new JpaDatabase(jpa))
        : Optional.empty();
  }

  @Override
  List<Object> resourceKeys() {
    return List.of(dataSource(), factory);
  }

  /**
   * Returns the connection that Spring keeps for this thread, or else the one that Hibernate's
   * session holds. With open-in-view, the session holds a connection from a web request's first
   * query to its end.
   */
  @Override
  Optional<Connection> heldConnection() {
    return super.heldConnection()
        .or(() ->
            session()
                .map(open ->
                    open.unwrap(SessionImplementor.class)
                        .getJdbcCoordinator()
                        .getLogicalConnection())
                .filter(logical -> logical.isPhysicallyConnected())
                .map(logical -> logical.getPhysicalConnection()));
  }

  /**
   * Returns true, because a JDBC transaction manager can commit in the middle of a JPA transaction.
   * It does not recognize the JPA transaction, and begins its own on the same connection. Spring
   * Batch does that for its metadata.
   */
  @Override
  boolean sharesConnections() {
    return true;
  }

  @Override
  Optional<String> obstacle(HighwaterProperties.Transactions settings) {
    return PersistenceUnits.obstacle(factory, settings).or(() -> super.obstacle(settings));
  }

  @Override
  void onCompletionError(Consumer<RuntimeException> observer) {
    MethodInterceptor observe =
        call -> {
          if (call.getMethod().getName().equals("translateExceptionIfPossible")) {
            observer.accept((RuntimeException) call.getArguments()[0]);
          }
          return call.proceed();
        };
    var dialect = new ProxyFactory(jpa.getJpaDialect());
    dialect.addAdvice(observe);
    jpa.setJpaDialect((JpaDialect) dialect.getProxy(JpaDialect.class.getClassLoader()));
  }

  /**
   * Runs the action just before COMMIT is sent, after Hibernate has flushed its pending changes. A
   * failed flush thus does not count as a sent commit, whose outcome could be unknown.
   */
  @Override
  void whenCommitIsSent(Runnable action) {
    session()
        .orElseThrow()
        .getTransaction()
        .registerSynchronization(
            new Synchronization() {
              @Override
              public void beforeCompletion() {
                action.run();
              }

              @Override
              public void afterCompletion(int status) {}
            });
  }

  @Override
  void checkEntities() {
    PersistenceUnits.checkEntities(factory);
  }

  /**
   * Refuses to start work under a lease if the Hibernate session has entities, because they were
   * loaded before the seal and may be outdated. Clearing or refreshing the entities instead would
   * drop the application's pending changes.
   */
  @Override
  void requireNoEntities(String resource) {
    if (session().filter(open -> open.getStatistics().getEntityCount() > 0).isPresent()) {
      throw new IllegalStateException(
          "cannot start work under lease "
              + resource
              + " while the EntityManager holds entities that were loaded before it; set spring.jpa.open-in-view=false, or call EntityManager.clear() first");
    }
  }

  private Optional<Session> session() {
    return TransactionSynchronizationManager.getResource(factory)
            instanceof EntityManagerHolder bound
        ? Optional.of(bound.getEntityManager().unwrap(Session.class))
        : Optional.empty();
  }
}
