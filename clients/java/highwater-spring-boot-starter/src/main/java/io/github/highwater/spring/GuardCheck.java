package io.github.highwater.spring;

import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.core.JdbcOperations;
import org.springframework.transaction.TransactionException;

/**
 * Checks the guards of the fenced databases once all beans exist, and logs what is fenced. The
 * check runs after the migrations, which may install the guard, and before scheduled jobs start.
 */
final class GuardCheck implements SmartInitializingSingleton {
  private static final Logger LOG = System.getLogger("io.github.highwater");
  private static final int INSPECTION_LIMIT_S = 10;

  private final ConfigurableListableBeanFactory beans;
  private final Coverage coverage;

  GuardCheck(ConfigurableListableBeanFactory beans, Coverage coverage) {
    this.beans = beans;
    this.coverage = coverage;
  }

  @Override
  public void afterSingletonsInstantiated() {
    if (!coverage.isEnabled()) {
      LOG.log(Level.INFO, "fencing nothing, because highwater.transactions.enabled is false");
      return;
    }
    coverage.fenceManagers();
    // An application that uses only the client, as for sequences, needs no guard.
    boolean usesLeases =
        Stream.of(beans.getBeanNamesForType(LeaseTemplate.class))
            .anyMatch(name -> beans.getDependentBeans(name).length > 0);
    if (usesLeases) {
      // Create these beans so that the migrations run: with lazy initialization, they run only once
      // a bean depends on them.
      beans.getBeansOfType(JdbcOperations.class);
      coverage.complete();
      coverage.databases().forEach(this::check);
      coverage.dataSources().stream()
          .filter(DataSourceBean::needsSealAhead)
          .forEach(GuardCheck::inspect);
      warnOfMissingHooks();
      warnOfReplicas();
    }
    logCoverage(usesLeases);
  }

  private void check(String manager, GuardedDatabase database) {
    try {
      database.checkServer();
      try (Connection connection = database.dataSource().getConnection()) {
        DatabaseIdentity.of(connection).ifPresent(coverage::addIdentity);
        if (!connection.getAutoCommit()) {
          connection.rollback();
        }
      }
    } catch (UnavailableException | TransactionException | SQLException e) {
      // Only warn, because without Highwater, the application would also start during an outage.
      LOG.log(Level.WARNING, "cannot check the guard of transaction manager '" + manager + "'", e);
    } catch (IllegalArgumentException e) {
      throw Coverage.cannotFence(
          manager,
          e.getMessage()
              + ". In tests on another database, set highwater.transactions.enabled=false",
          e);
    } catch (UncheckedSqlException | IllegalStateException e) {
      throw Coverage.cannotFence(manager, e.getMessage(), e);
    }
  }

  /**
   * Connects to a data source at startup, to find out whether leases must seal it before their work
   * starts. Otherwise that question would be left to the first lease. The attempt has a time limit,
   * because the connection pool may wait for its server forever.
   */
  private static void inspect(DataSourceBean bean) {
    try {
      CompletableFuture.runAsync(bean::inspect, Probe::startThread)
          .orTimeout(INSPECTION_LIMIT_S, TimeUnit.SECONDS)
          .join();
    } catch (CompletionException e) {
      LOG.log(Level.WARNING, "cannot check data source '" + bean.name() + "': " + e.getCause());
    }
  }

  private void warnOfMissingHooks() {
    coverage
        .databases()
        .forEach((name, database) -> {
          if (DataSourceHook.behind(database.dataSource()).isEmpty()
              && coverage.behind(database.dataSource()).stream()
                  .noneMatch(DataSourceBean::isHooked)) {
            warnOfMissingHook("the data source of transaction manager '" + name + "'");
          }
        });
    dataSources(bean -> !bean.isManaged() && !bean.isHooked())
        .forEach(name -> warnOfMissingHook("data source '" + name + "'"));
  }

  private static void warnOfMissingHook(String dataSource) {
    LOG.log(
        Level.WARNING,
        dataSource
            + " has no proxy, because it is not a bean of this context, or its class is final. Outside a fenced manager's transaction, a guard can reject its writes with 'fence unclaimed', and work under a lease can read outdated data from it if it is a replica or a router. If it leads to a guard, make it a bean, wrapped as in new DelegatingDataSource(pool)");
  }

  /**
   * Warns that the unfenced data sources may be replicas, if {@code
   * highwater.transactions.managers} is set. That setting lets work under a lease read replicas.
   * The warning names them all, because only a connection could tell which are replicas.
   */
  private void warnOfReplicas() {
    List<String> unchecked = dataSources(bean -> !isCovered(bean));
    if (coverage.listsManagers() && !unchecked.isEmpty()) {
      LOG.log(
          Level.WARNING,
          "highwater.transactions.managers is set, so work under a lease can read data sources %s even if they are replicas, and so undo another holder's writes. %s"
              .formatted(unchecked, Coverage.REPLICA_REMEDY));
    }
  }

  private void logCoverage(boolean usesLeases) {
    var managers = coverage.databases().keySet();
    List<String> fenced = dataSources(GuardCheck::isCovered);
    List<String> unknown = dataSources(bean -> !bean.isKnown());
    List<String> unfenced = dataSources(bean -> bean.isKnown() && !isCovered(bean));
    String line =
        "fencing transaction managers "
            + managers
            + " and data sources "
            + fenced
            + (unknown.isEmpty() ? "" : "; checked on first use: " + unknown)
            + (unfenced.isEmpty() ? "" : "; not fenced: " + unfenced);
    if (usesLeases && managers.isEmpty() && fenced.isEmpty() && unknown.isEmpty()) {
      LOG.log(
          Level.WARNING,
          line
              + ". No bean leads to a guarded database, so leases protect no write. If that is intended, set highwater.transactions.enabled=false");
    } else {
      LOG.log(Level.INFO, line);
    }
  }

  /**
   * Reports whether a data source is fenced, or is a replica whose primary stands in for it under a
   * lease.
   */
  private static boolean isCovered(DataSourceBean bean) {
    return bean.isFenced() || (bean.isHooked() && bean.substitute().isPresent());
  }

  private List<String> dataSources(Predicate<DataSourceBean> test) {
    return coverage.dataSources().stream().filter(test).map(DataSourceBean::name).toList();
  }
}
