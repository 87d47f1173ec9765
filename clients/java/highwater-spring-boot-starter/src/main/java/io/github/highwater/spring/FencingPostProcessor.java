package io.github.highwater.spring;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.util.ClassUtils;

/** Wraps the selected JDBC and JPA transaction managers in {@link FencedTransactionManager}. */
final class FencingPostProcessor implements BeanPostProcessor {
  private static final boolean JPA_PRESENT =
      Stream.of(
              "jakarta.persistence.EntityManager",
              "org.springframework.orm.jpa.JpaTransactionManager")
          .allMatch(
              name -> ClassUtils.isPresent(name, FencingPostProcessor.class.getClassLoader()));

  private final HighwaterProperties.Transactions settings;
  private final Map<String, GuardedDatabase> databases = new ConcurrentHashMap<>();
  private final TransactionCounts counts = new TransactionCounts();

  FencingPostProcessor(HighwaterProperties.Transactions settings) {
    this.settings = settings;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!(bean instanceof AbstractPlatformTransactionManager manager)) {
      return bean;
    }
    Optional<GuardedDatabase> database = select(manager, name);
    if (database.isEmpty()) {
      return bean;
    }
    if (manager.getTransactionSynchronization()
        == AbstractPlatformTransactionManager.SYNCHRONIZATION_NEVER) {
      throw cannotFence(name, "its transaction synchronization is off");
    }
    databases.put(name, database.get());
    return new FencedTransactionManager(manager, database.get(), counts);
  }

  /**
   * Creates the transaction managers, and returns the databases of those that are fenced, by bean
   * name.
   */
  Map<String, GuardedDatabase> databases(ListableBeanFactory beans) {
    beans
        .getBeansOfType(TransactionManager.class)
        .forEach(
            (name, manager) -> {
              if (select(manager, name).isPresent()) {
                throw cannotFence(name, "it was created before Spring's bean post-processors");
              }
              if (isSelected(name) && !databases.containsKey(name)) {
                throw cannotFence(
                    name,
                    "it is neither a DataSourceTransactionManager nor a JpaTransactionManager");
              }
            });
    for (String name : settings.managers()) {
      if (settings.enabled() && !databases.containsKey(name)) {
        throw cannotFence(
            name, "no DataSourceTransactionManager or JpaTransactionManager has that name");
      }
    }
    databases.forEach(
        (name, database) ->
            database
                .obstacle(settings)
                .ifPresent(
                    reason -> {
                      throw cannotFence(name, reason);
                    }));
    if (!settings.allowDetachedEntities()) {
      databases.values().forEach(GuardedDatabase::checkDetachedEntities);
    }
    return Map.copyOf(databases);
  }

  TransactionCounts counts() {
    return counts;
  }

  private boolean isSelected(String name) {
    return settings.enabled()
        && (settings.managers().isEmpty() || settings.managers().contains(name));
  }

  private Optional<GuardedDatabase> select(TransactionManager manager, String name) {
    if (!isSelected(name)) {
      return Optional.empty();
    }
    if (manager instanceof DataSourceTransactionManager jdbc) {
      return Optional.of(new GuardedDatabase(jdbc.getDataSource()));
    }
    return JPA_PRESENT ? JpaDatabase.of(manager) : Optional.empty();
  }

  private static IllegalStateException cannotFence(String name, String reason) {
    return new IllegalStateException(
        "cannot fence transaction manager '"
            + name
            + "': "
            + reason
            + ". To leave it unfenced, list only others in highwater.transactions.managers, or set highwater.transactions.enabled=false");
  }
}
