package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import jakarta.persistence.EntityManager;
import org.junit.jupiter.api.Test;
import org.springframework.dao.DataAccessException;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.EntityManagerProxy;
import org.springframework.orm.jpa.ExtendedEntityManagerCreator;
import org.springframework.transaction.support.TransactionSynchronizationManager;

class HibernateTest extends DatabaseFixture {
  HibernateTest() {
    super(TestApplication.urls()[0], "jpa");
  }

  @Test
  void entitiesLoadedBeforeTheLeaseAreRefusedAndKept() {
    try (EntityManager view = factory.createEntityManager()) { // as open-in-view does
      TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(view));
      Invoice early = entities.find(Invoice.class, id);
      early.amount = 1;
      assertThatIllegalStateException()
          .isThrownBy(() -> fenced(status -> add(5)))
          .withMessageContaining("open-in-view");
      assertThat(view.contains(early)).isTrue();
      assertThat(early.amount).isEqualTo(1);

      view.clear();
      leases.run(
          lease,
          () -> {
            Invoice current = entities.find(Invoice.class, id);
            in("REQUIRED", status -> current.amount += 5);
          });
    } finally {
      TransactionSynchronizationManager.unbindResource(factory);
    }
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void extendedPersistenceContextCannotWriteItsOldEntities() {
    EntityManager extended =
        ExtendedEntityManagerCreator.createContainerManagedEntityManager(factory);
    try (var session = ((EntityManagerProxy) extended).getTargetEntityManager()) {
      session.find(Invoice.class, id);
      assertThatThrownBy(() -> fenced(status -> extended.find(Invoice.class, id).amount += 5))
          .hasStackTraceContaining("fence unclaimed");
    }
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void errorOfTheFinalFlushKeepsItsType() {
    var duplicate = new Invoice();
    duplicate.id = id;
    assertFails(
        DataAccessException.class,
        "rolled-back",
        () -> fenced(status -> entities.persist(duplicate)));
  }

  @Test
  void secondLevelCacheNeedsConsent() {
    String url = TestApplication.urls()[0];
    String cache = "spring.jpa.properties.hibernate.cache.use_second_level_cache=true";
    String consent = "highwater.transactions.allow-second-level-cache=true";
    assertThatThrownBy(() -> TestApplication.start(url, cache)).hasMessageContaining(consent);
    TestApplication.start(url, cache, consent).close();
  }
}
