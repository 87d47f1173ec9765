package io.github.highwater.spring;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.ClassUtils;

/**
 * Hooks into the data sources and the selected JDBC and JPA transaction managers. It is among the
 * first post-processors, because an advisor or another post-processor can depend on those beans.
 */
final class FencingPostProcessor implements BeanPostProcessor, PriorityOrdered {
  private static final boolean JPA_PRESENT =
      Stream.of(
              "jakarta.persistence.EntityManager",
              "org.springframework.orm.jpa.JpaTransactionManager")
          .allMatch(
              name -> ClassUtils.isPresent(name, FencingPostProcessor.class.getClassLoader()));

  private final HighwaterProperties.Transactions settings;
  private final Map<String, GuardedDatabase> databases = new ConcurrentHashMap<>();
  private final Map<String, AtomicBoolean> activeHooks = new ConcurrentHashMap<>();
  private final Map<String, DataSource> dataSources = new ConcurrentHashMap<>();
  private final TransactionCounts counts = new TransactionCounts();
  private volatile boolean started;

  FencingPostProcessor(HighwaterProperties.Transactions settings) {
    this.settings = settings;
  }

  static IllegalStateException cannotFence(String name, String reasonAndRemedy, Throwable cause) {
    return new IllegalStateException(
        "cannot fence transaction manager '"
            + name
            + "': "
            + reasonAndRemedy
            + ". If it writes no guarded table, list only the other managers in highwater.transactions.managers",
        cause);
  }

  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (settings.enabled() && bean instanceof DataSource dataSource) {
      DataSource hooked =
          DataSourceHook.attach(
              dataSource, activeHooks.computeIfAbsent(name, unused -> new AtomicBoolean()));
      dataSources.put(name, hooked);
      return hooked;
    }
    if (settings.enabled() && PoolMetadata.HIKARI_PROVIDER.equals(name)) {
      return PoolMetadata.behindHooks(bean);
    }
    if (bean instanceof TransactionManager && isSelected(name)) {
      // Remembered now, because a later post-processor can hide it in a wrapper.
      database(bean)
          .ifPresent(
              database -> {
                databases.put(name, database);
                if (started) { // a scope has replaced the bean
                  fence(name, database);
                }
              });
    }
    return bean;
  }

  /** Creates the transaction managers, fences them, and returns their databases by bean name. */
  Map<String, GuardedDatabase> fenceAll(ListableBeanFactory beans) {
    beans
        .getBeansOfType(TransactionManager.class)
        .forEach(
            (name, manager) -> {
              if (isSelected(name) && !databases.containsKey(name)) {
                databases.put(name, database(manager).orElseThrow(() -> unsupported(name)));
              }
            });
    for (String name : settings.managers()) {
      if (settings.enabled() && !databases.containsKey(name)) {
        throw new IllegalStateException(
            "highwater.transactions.managers lists '"
                + name
                + "', but no DataSourceTransactionManager or JpaTransactionManager has that name");
      }
    }
    databases.forEach(this::fence);
    started = true;
    return Map.copyOf(databases);
  }

  TransactionCounts counts() {
    return counts;
  }

  private void fence(String name, GuardedDatabase database) {
    Optional<String> obstacle = database.obstacle(settings);
    if (obstacle.isPresent()) {
      throw cannotFence(name, obstacle.get(), null);
    }
    FencingListener.install(database, counts);
    DataSourceHook.activate(database.dataSource());
    // The manager may have been given the original of a bean, instead of its proxy.
    dataSources.values().stream()
        .filter(bean -> DataSourceHook.behindHook(bean).equals(database.dataSource()))
        .forEach(DataSourceHook::activate);
    PrimaryUnderLease.install(database.dataSource());
    if (!settings.allowDetachedEntities()) {
      database.checkEntities();
    }
  }

  private boolean isSelected(String name) {
    return settings.enabled()
        && (settings.managers().isEmpty() || settings.managers().contains(name));
  }

  private static Optional<GuardedDatabase> database(Object bean) {
    Object manager = DataSourceHook.withoutProxies(bean);
    if (manager instanceof DataSourceTransactionManager jdbc) {
      return Optional.of(new GuardedDatabase(jdbc, jdbc.getDataSource()));
    }
    return JPA_PRESENT ? JpaDatabase.of(manager) : Optional.empty();
  }

  private static IllegalStateException unsupported(String name) {
    return cannotFence(
        name,
        "it is neither a DataSourceTransactionManager nor a JpaTransactionManager. Write the guarded tables through one of those, or with Fenced",
        null);
  }
}
