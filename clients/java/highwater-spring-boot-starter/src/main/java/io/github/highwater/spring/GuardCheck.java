package io.github.highwater.spring;

import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.core.JdbcOperations;
import org.springframework.transaction.TransactionException;

/**
 * Checks the {@link Coverage} once all beans exist, and logs it. That is after the migrations,
 * which may install the guard, and before scheduled jobs start.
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
      // With lazy initialization, the migrations run only once a bean depends on them.
      beans.getBeansOfType(JdbcOperations.class);
      coverage.complete();
      coverage.databases().forEach(GuardCheck::check);
      coverage.dataSources().stream().filter(bean -> !bean.isManaged()).forEach(GuardCheck::check);
      warnOfMissingHooks();
    }
    logCoverage(usesLeases);
  }

  private static void check(String manager, GuardedDatabase database) {
    try {
      database.checkServer();
    } catch (UnavailableException | TransactionException e) {
      // Without the starter, the application would start during an outage too.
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

  /** The application may never use this pool, which may wait for its server without a limit. */
  private static void check(DataSourceBean bean) {
    try {
      CompletableFuture.runAsync(bean::inspect, GuardCheck::startThread)
          .orTimeout(INSPECTION_LIMIT_S, TimeUnit.SECONDS)
          .join();
    } catch (CompletionException e) {
      if (e.getCause() instanceof DataSourceBean.Refusal refusal) {
        if (!bean.isHooked()) {
          throw refusal;
        }
        // The hook refuses only work under a lease, which may never use this bean.
        LOG.log(Level.WARNING, refusal.getMessage());
        return;
      }
      LOG.log(
          Level.WARNING,
          "cannot check data source '" + bean.name() + "' before its first use: " + e.getCause());
    }
  }

  private static void startThread(Runnable work) {
    var thread = new Thread(work, "highwater-check");
    thread.setDaemon(true);
    thread.start();
  }

  private void warnOfMissingHooks() {
    coverage
        .databases()
        .forEach(
            (name, database) -> {
              if (DataSourceHook.behind(database.dataSource()).isEmpty()
                  && coverage.behind(database.dataSource()).stream()
                      .noneMatch(DataSourceBean::isHooked)) {
                warnOfMissingHook("the data source of transaction manager '" + name + "'");
              }
            });
    for (DataSourceBean bean : coverage.dataSources()) {
      if (!bean.isManaged() && !bean.isHooked() && bean.isFenced().orElse(false)) {
        warnOfMissingHook("data source '" + bean.name() + "'");
      }
    }
  }

  private static void warnOfMissingHook(String dataSource) {
    LOG.log(
        Level.WARNING,
        dataSource
            + " has no proxy, because it is not a bean of this context, or its class is final. Outside a transaction, the guard can reject its writes with 'fence unclaimed'. Make it a bean, wrapped as in new DelegatingDataSource(pool), or write in @Transactional methods");
  }

  private void logCoverage(boolean usesLeases) {
    var managers = coverage.databases().keySet();
    List<String> fenced = dataSources(Optional.of(true));
    List<String> unknown = dataSources(Optional.empty());
    List<String> unfenced = dataSources(Optional.of(false));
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

  /** A replica is covered by the primary that stands in for it. */
  private List<String> dataSources(Optional<Boolean> fenced) {
    return coverage.dataSources().stream()
        .filter(
            bean ->
                bean.isFenced()
                    .map(known -> known || (bean.isHooked() && bean.substitute().isPresent()))
                    .equals(fenced))
        .map(DataSourceBean::name)
        .toList();
  }
}
