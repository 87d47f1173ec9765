package io.github.highwater.spring;

import jakarta.persistence.EntityManagerFactory;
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
  private PersistenceUnits() {}

  /** Reports whether a bean makes a factory whose every use waits until it has started. */
  static boolean startsInBackground(Object bean) {
    return bean instanceof AbstractEntityManagerFactoryBean factory
        && factory.getBootstrapExecutor() != null;
  }

  /** Covers every factory, because the application can write through one that has no manager. */
  static void coverAll(ListableBeanFactory beans, HighwaterProperties.Transactions settings) {
    for (String name :
        BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, EntityManagerFactory.class)) {
      EntityManagerFactory factory = beans.getBean(name, EntityManagerFactory.class);
      Optional<String> obstacle = obstacle(factory, settings);
      if (obstacle.isPresent()) {
        throw new IllegalStateException(
            "cannot fence EntityManagerFactory '"
                + name
                + "': "
                + obstacle.get()
                + ". If it has no guarded data, list the managers to fence in highwater.transactions.managers");
      }
      if (!settings.allowDetachedEntities()) {
        checkEntities(factory);
      }
    }
  }

  /** Returns what keeps a factory from being fenced, and its remedy. */
  static Optional<String> obstacle(
      EntityManagerFactory factory, HighwaterProperties.Transactions settings) {
    if (!ClassUtils.isPresent("org.hibernate.Session", PersistenceUnits.class.getClassLoader())) {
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
    Object tenants = hibernate.getServiceRegistry().getService(MultiTenantConnectionProvider.class);
    if (tenants instanceof AbstractDataSourceBasedMultiTenantConnectionProviderImpl
        || tenants instanceof AbstractMultiTenantConnectionProvider) {
      return Optional.of(
          "Hibernate chooses a pool for each tenant, so it could seal one database and read another. If all tenants share one database, implement MultiTenantConnectionProvider directly");
    }
    return Optional.empty();
  }

  static void checkEntities(EntityManagerFactory factory) {
    StaleEntityCheck.install(factory.unwrap(SessionFactoryImplementor.class));
  }
}
