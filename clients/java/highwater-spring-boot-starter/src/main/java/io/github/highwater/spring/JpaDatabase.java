package io.github.highwater.spring;

import jakarta.persistence.EntityManagerFactory;
import java.util.Optional;
import java.util.Set;
import org.hibernate.Session;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** A database behind Hibernate, whose caches can predate a seal. Loaded only if JPA is present. */
final class JpaDatabase extends GuardedDatabase {
  private final EntityManagerFactory factory;

  private JpaDatabase(JpaTransactionManager manager) {
    super(manager.getDataSource());
    factory = manager.getEntityManagerFactory();
  }

  static Optional<GuardedDatabase> of(Object manager) {
    return manager instanceof JpaTransactionManager jpa
        ? Optional.of(new JpaDatabase(jpa))
        : Optional.empty();
  }

  @Override
  Optional<String> obstacle(HighwaterProperties.Transactions settings) {
    if (!ClassUtils.isPresent("org.hibernate.Session", JpaDatabase.class.getClassLoader())) {
      return Optional.of("its JPA provider is not Hibernate");
    }
    Set<String> regions =
        factory.unwrap(SessionFactoryImplementor.class).getCache().getCacheRegionNames();
    if (regions != null && !regions.isEmpty() && !settings.allowSecondLevelCache()) {
      return Optional.of(
          "Hibernate's second-level cache "
              + regions
              + " can hide another holder's writes. If it holds no guarded data, set highwater.transactions.allow-second-level-cache=true");
    }
    return super.obstacle(settings);
  }

  @Override
  void checkDetachedEntities() {
    DetachedEntityCheck.install(factory.unwrap(SessionFactoryImplementor.class));
  }

  /** Clearing or refreshing the entities instead would drop the application's pending changes. */
  @Override
  void requireNoEarlierReads(String resource) {
    super.requireNoEarlierReads(resource);
    if (TransactionSynchronizationManager.getResource(factory) instanceof EntityManagerHolder holder
        && holder.getEntityManager().unwrap(Session.class).getStatistics().getEntityCount() > 0) {
      throw new IllegalStateException(
          "cannot start work under lease "
              + resource
              + " while the EntityManager holds entities that were loaded before it; set spring.jpa.open-in-view=false, or call EntityManager.clear() first");
    }
  }
}
