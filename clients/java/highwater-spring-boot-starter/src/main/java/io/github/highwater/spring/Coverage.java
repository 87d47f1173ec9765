package io.github.highwater.spring;

import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.BeansException;
import org.springframework.beans.factory.BeanCurrentlyInCreationException;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.ClassUtils;

/**
 * A registry of the transaction managers and data sources through which work under a lease can
 * reach a database. It is filled once all beans exist, or earlier if a lease is taken during
 * startup. A manager that cannot be created or fenced causes an error, and is never silently left
 * out.
 */
final class Coverage {
  static final boolean JPA_PRESENT =
      Stream.of(
              "jakarta.persistence.EntityManager",
              "org.springframework.orm.jpa.JpaTransactionManager")
          .allMatch(name -> ClassUtils.isPresent(name, Coverage.class.getClassLoader()));

  static final String IN_THE_LIST =
      "in highwater.transactions.managers. That list also lets work under a lease read replicas, and so undo another holder's writes";
  static final String REPLICA_REMEDY =
      "Choose the replica with LazyConnectionDataSourceProxy.setReadOnlyDataSource, whose read-only transactions use the primary while they run under a lease";

  private final ConfigurableListableBeanFactory beans;
  private final HighwaterProperties.Transactions settings;
  private final Map<String, GuardedDatabase> managers = new ConcurrentSkipListMap<>();
  private final Map<String, DataSourceBean> dataSources = new ConcurrentSkipListMap<>();
  private final Set<String> identities = ConcurrentHashMap.newKeySet();
  private final TransactionCounts counts = new TransactionCounts();
  private volatile boolean jpaStartsInBackground;
  private volatile boolean managersAreFenced;
  private volatile boolean complete;

  Coverage(ConfigurableListableBeanFactory beans, HighwaterProperties.Transactions settings) {
    this.beans = beans;
    this.settings = settings;
  }

  static IllegalStateException cannotFence(String name, String reasonAndRemedy, Throwable cause) {
    return new IllegalStateException(
        "cannot fence transaction manager '%s': %s. If it writes no guarded table, list only the other managers %s"
            .formatted(name, reasonAndRemedy, IN_THE_LIST),
        cause);
  }

  boolean isEnabled() {
    return settings.enabled();
  }

  boolean listsManagers() {
    return !settings.managers().isEmpty();
  }

  TransactionCounts counts() {
    return counts;
  }

  Collection<DataSourceBean> dataSources() {
    return dataSources.values();
  }

  /** Returns the databases of the transaction managers that are to be fenced, by bean name. */
  Map<String, GuardedDatabase> databases() {
    var selected = new TreeMap<>(managers);
    selected.keySet().removeIf(name -> !isSelected(name));
    return Collections.unmodifiableMap(selected);
  }

  /** Like {@link #databases}, but first finds and fences all beans if startup has not done so. */
  Map<String, GuardedDatabase> databasesFor(String resource) {
    try {
      complete();
    } catch (BeansException e) {
      if (!e.contains(BeanCurrentlyInCreationException.class)) {
        throw e;
      }
      throw new IllegalStateException(
          "cannot start work under lease "
              + resource
              + " yet, because a bean that must be fenced first is still being created; take the lease once all beans exist, as in an ApplicationRunner",
          e);
    }
    return databases();
  }

  /**
   * Records the {@link DatabaseIdentity} of a database whose transaction manager presents tokens.
   */
  void addIdentity(String identity) {
    identities.add(identity);
  }

  /**
   * Reports whether a {@link DatabaseIdentity} is known to belong to a database whose transaction
   * manager presents tokens.
   */
  boolean hasManager(String identity) {
    return identities.contains(identity);
  }

  /**
   * Returns the registered data source beans that the given data source is, or takes its
   * connections from.
   */
  List<DataSourceBean> behind(DataSource dataSource) {
    return Stream.concat(
            DataSourceHook.behind(dataSource).stream(),
            dataSources().stream().filter(bean -> DataSources.leadsTo(dataSource, bean.target())))
        .distinct()
        .toList();
  }

  /**
   * Registers a data source, or returns its earlier registration. Spring Cloud initializes a bean
   * again when it refreshes the bean, and a scope can replace a bean's instance.
   */
  @SuppressWarnings("ReferenceEquality")
  DataSourceBean addDataSource(String beanName, DataSource target, boolean replaceable) {
    Optional<DataSourceBean> known =
        dataSources().stream().filter(bean -> bean.target() == target).findAny();
    if (known.isPresent()) {
      return known.get();
    }
    String name = withoutScope(beanName);
    var bean = new DataSourceBean(name, target, replaceable, this);
    DataSourceBean previous = dataSources.put(name, bean);
    if (previous != null) {
      bean.replaces(previous);
    }
    return bean;
  }

  void addManager(String beanName, Object manager) {
    String name = withoutScope(beanName);
    Optional<GuardedDatabase> database = database(manager);
    database.ifPresent(found -> managers.put(name, found));
    if (managersAreFenced) {
      cover(name);
    } else if (isSelected(name) && !jpaStartsInBackground) {
      // Start the check that refuses to save an outdated entity under a lease. The check must see
      // each entity being loaded, so it starts now: other beans can load an entity during startup,
      // and save it under a lease later.
      database.filter(found -> found.obstacle(settings).isEmpty()).ifPresent(this::checkEntities);
    }
  }

  void jpaStartsInBackground() {
    jpaStartsInBackground = true;
  }

  /**
   * Creates the transaction managers, and makes them present tokens in transactions under a lease.
   * This does not connect to a database.
   */
  void fenceManagers() {
    if (!isEnabled()) {
      return;
    }
    List<String> names = namesOf(TransactionManager.class);
    for (String beanName : names) {
      String name = withoutScope(beanName);
      if (isSelected(name)) {
        Object manager = create(beanName);
        database(manager).ifPresent(found -> managers.putIfAbsent(name, found));
      } else {
        createIfPossible(beanName)
            .flatMap(Coverage::database)
            .ifPresent(found -> managers.putIfAbsent(name, found));
      }
    }
    for (String name : settings.managers()) {
      if (!managers.containsKey(name) && !names.contains(name)) {
        throw new IllegalStateException(
            "highwater.transactions.managers lists '"
                + name
                + "', but no DataSourceTransactionManager or JpaTransactionManager has that name");
      }
    }
    Stream.concat(names.stream().map(Coverage::withoutScope), managers.keySet().stream())
        .distinct()
        .forEach(this::cover);
    managersAreFenced = true;
  }

  /**
   * Makes the transaction managers present tokens, and also finds the data sources and persistence
   * units that have no manager. This can make Spring create beans, and holds no Java monitor while
   * Spring does so.
   */
  void complete() {
    if (complete || !isEnabled()) {
      return;
    }
    for (String name : namesOf(DataSource.class)) {
      // Add the data sources that FencingPostProcessor never sees: the beans of a parent context,
      // and registered instances.
      if (createIfPossible(name).orElse(null) instanceof DataSource found
          && !dataSources.containsKey(withoutScope(name))
          && behind(found).isEmpty()) {
        addDataSource(name, found, false);
      }
    }
    fenceManagers();
    if (JPA_PRESENT && !listsManagers()) {
      PersistenceUnits.coverAll(beans, settings);
    }
    complete = true;
  }

  private void cover(String name) {
    GuardedDatabase database = managers.get(name);
    if (isSelected(name)) {
      fence(name, database);
    } else if (database != null && database.dataSource() != null) {
      behind(database.dataSource()).forEach(bean -> bean.managedBy(false));
    }
  }

  private void fence(String name, GuardedDatabase database) {
    Optional<String> obstacle =
        database == null
            ? Optional.of(
                "it is neither a DataSourceTransactionManager nor a JpaTransactionManager. Write the guarded tables through one of those, or with Fenced")
            : database.obstacle(settings);
    if (obstacle.isPresent()) {
      throw cannotFence(name, obstacle.get(), null);
    }
    List<DataSourceBean> own = behind(database.dataSource());
    own.forEach(bean -> bean.managedBy(true));
    synchronized (database.manager()) {
      FencingListener.install(database, counts);
      checkEntities(database);
    }
    PrimaryUnderLease.install(database.dataSource())
        .ifPresent(primary ->
            behind(primary.getTargetDataSource()).stream()
                .filter(replica -> !own.contains(replica))
                .forEach(replica -> replica.substituteWith(primary)));
  }

  private void checkEntities(GuardedDatabase database) {
    if (!settings.allowDetachedEntities()) {
      database.checkEntities();
    }
  }

  /**
   * Returns the names of the beans of a type. Leaves out scoped proxies, because their targets are
   * listed too.
   */
  private List<String> namesOf(Class<?> type) {
    return Stream.of(BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, type))
        .filter(name -> !beans.containsBean(ScopedProxyUtils.getTargetBeanName(name)))
        .toList();
  }

  /**
   * Returns a bean, creating it if necessary. Unlike {@code getBeansOfType}, this reports a
   * circular reference.
   */
  private Object create(String name) {
    Object bean = beans.getBean(name);
    if (beans.isCurrentlyInCreation(name)) {
      throw new BeanCurrentlyInCreationException(name);
    }
    return bean;
  }

  /**
   * Returns a bean, or nothing if it cannot be created now. If the bean is created later, {@link
   * FencingPostProcessor} adds it then.
   */
  private Optional<Object> createIfPossible(String name) {
    try {
      return Optional.of(create(name));
    } catch (BeansException e) {
      return Optional.empty();
    }
  }

  private boolean isSelected(String name) {
    return !listsManagers() || settings.managers().contains(name);
  }

  private static String withoutScope(String name) {
    return ScopedProxyUtils.isScopedTarget(name)
        ? ScopedProxyUtils.getOriginalBeanName(name)
        : name;
  }

  private static Optional<GuardedDatabase> database(Object bean) {
    Object manager = Proxies.target(bean);
    if (manager instanceof DataSourceTransactionManager jdbc) {
      return Optional.of(new GuardedDatabase(jdbc, jdbc.getDataSource()));
    }
    return JPA_PRESENT ? JpaDatabase.of(manager) : Optional.empty();
  }
}
