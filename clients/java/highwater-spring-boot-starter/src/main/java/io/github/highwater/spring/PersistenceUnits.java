package io.github.highwater.spring;

import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.Optional;
import java.util.Set;
import org.hibernate.engine.jdbc.connections.spi.AbstractDataSourceBasedMultiTenantConnectionProviderImpl;
import org.hibernate.engine.jdbc.connections.spi.AbstractMultiTenantConnectionProvider;
import org.hibernate.engine.jdbc.connections.spi.MultiTenantConnectionProvider;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.orm.jpa.AbstractEntityManagerFactoryBean;
import org.springframework.util.ClassUtils;

/** What fencing requires of an {@code EntityManagerFactory}. Loaded only if JPA is present. */
final class PersistenceUnits {
  private static final Logger LOG = System.getLogger("io.github.highwater");
  private static final boolean HIBERNATE_PRESENT =
      ClassUtils.isPresent("org.hibernate.Session", PersistenceUnits.class.getClassLoader());

  private PersistenceUnits() {}

  /**
   * Reports whether a bean starts an EntityManagerFactory in the background, so that any use of the
   * factory waits until it has started.
   */
  static boolean startsInBackground(Object bean) {
    return bean instanceof AbstractEntityManagerFactoryBean factory
        && factory.getBootstrapExecutor() != null;
  }

  /**
   * Installs {@link StaleEntityCheck}, which refuses to save an outdated entity, in every
   * EntityManagerFactory. That includes factories without a transaction manager, because the
   * application can write through them too.
   *
   * <p>If a factory without a manager cannot be fenced safely, this method only logs a warning,
   * because code under a lease may never use that factory. The factories that have a manager have
   * already passed {@link #obstacle}.
   */
  static void coverAll(ListableBeanFactory beans, HighwaterProperties.Transactions settings) {
    for (String name :
        BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, EntityManagerFactory.class)) {
      Optional<String> risk;
      try {
        EntityManagerFactory factory = beans.getBean(name, EntityManagerFactory.class);
        risk = obstacle(factory, settings).or(() -> tenants(factory));
        if (HIBERNATE_PRESENT && !settings.allowDetachedEntities()) {
          checkEntities(factory);
        }
      } catch (PersistenceException otherProvider) {
        risk = Optional.of(otherProvider.toString());
      }
      risk.ifPresent(reason ->
          LOG.log(
              Level.WARNING,
              "work under a lease may read outdated data through EntityManagerFactory '"
                  + name
                  + "': "
                  + reason));
    }
  }

  /** Returns what keeps a factory from being fenced, and its remedy. */
  static Optional<String> obstacle(
      EntityManagerFactory factory, HighwaterProperties.Transactions settings) {
    if (!HIBERNATE_PRESENT) {
      return Optional.of(
          "its JPA provider is not Hibernate. Write the guarded tables through a JdbcTransactionManager");
    }
    var hibernate = factory.unwrap(SessionFactoryImplementor.class);
    Set<String> regions = hibernate.getCache().getCacheRegionNames();
    if (regions != null && !regions.isEmpty() && !settings.allowSecondLevelCache()) {
      return Optional.of(
          "Hibernate's second-level cache "
              + regions
              + " can hide another holder's writes. If it holds no guarded data, set highwater.transactions.allow-second-level-cache=true");
    }
    return Optional.empty();
  }

  /**
   * Returns the text of a warning if the factory can choose a pool for each tenant. Hibernate's
   * providers can also give all tenants the same pool, and do not reveal whether they do.
   */
  private static Optional<String> tenants(EntityManagerFactory factory) {
    var hibernate = factory.unwrap(SessionFactoryImplementor.class);
    Object tenants = hibernate.getServiceRegistry().getService(MultiTenantConnectionProvider.class);
    if (tenants instanceof AbstractDataSourceBasedMultiTenantConnectionProviderImpl
        || tenants instanceof AbstractMultiTenantConnectionProvider) {
      return Optional.of(
          "Hibernate can choose a pool for each tenant, and only DataSource beans are sealed. Make each pool a bean");
    }
    return Optional.empty();
  }

  static void checkEntities(EntityManagerFactory factory) {
    StaleEntityCheck.install(factory.unwrap(SessionFactoryImplementor.class));
  }
}
