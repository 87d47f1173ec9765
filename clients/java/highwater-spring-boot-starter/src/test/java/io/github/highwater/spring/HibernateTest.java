package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.OptimisticLockException;
import java.time.Instant;
import java.util.List;
import org.hibernate.Hibernate;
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
  void entityFromOutsideTheLeaseCannotOverwriteAnotherHoldersUpdate() {
    Invoice updated =
        leases.call(
            lease,
            () ->
                transaction("REQUIRED")
                    .execute(status -> {
                      Invoice invoice = entities.find(Invoice.class, id);
                      invoice.amount += 5;
                      return invoice;
                    }));
    Invoice proxy;
    try (EntityManager session = factory.createEntityManager()) {
      proxy = session.getReference(Invoice.class, id);
      Hibernate.initialize(proxy);
    }
    var outdated =
        List.of(
            updated,
            proxy,
            entities.find(Invoice.class, id),
            entities
                .createQuery("from Invoice where id = ?1", Invoice.class)
                .setParameter(1, id)
                .getSingleResult(),
            leases.call(lease, () -> entities.find(Invoice.class, id)));
    successorAdds(7);
    for (Invoice invoice : outdated) {
      assertThatIllegalStateException()
          .isThrownBy(() ->
              leases.run(
                  client.takeOver(id), () -> in("REQUIRED", status -> entities.merge(invoice))))
          .withMessageContaining("loaded outside that lease");
    }
    assertThat(amount()).isEqualTo(112);
  }

  @Test
  void entityFromOutsideTheLeaseCanBeSavedIfItsRowIsUnchanged() {
    var inserted = new Invoice();
    inserted.id = id + "/2";
    leases.run(
        client.takeOver(inserted.id), () -> in("REQUIRED", status -> entities.persist(inserted)));
    inserted.amount = 5;
    leases.run(
        client.takeOver(inserted.id), () -> in("REQUIRED", status -> entities.merge(inserted)));
    assertThat(entities.find(Invoice.class, inserted.id).amount).isEqualTo(5);
  }

  @Test
  void nanosecondsThatTheDatabaseDropsAreNoChange() {
    TimedInvoice saved = entities.find(TimedInvoice.class, id);
    saved.created = Instant.ofEpochSecond(5, 123);
    TimedInvoice early =
        leases.call(lease, () -> transaction("REQUIRED").execute(status -> entities.merge(saved)));
    early.created = Instant.ofEpochSecond(6);
    Runnable save = () -> in("REQUIRED", status -> entities.merge(early));
    leases.run(client.takeOver(id), save);
    assertThat(amount()).isEqualTo(6);

    successorAdds(1);
    assertThatIllegalStateException().isThrownBy(() -> leases.run(client.takeOver(id), save));
  }

  @Test
  void currentEntitiesNewObjectsAndReferencesCanBeMerged() {
    Invoice reference = entities.getReference(Invoice.class, id);
    fenced(status -> entities.merge(reference));
    var replacement = new Invoice();
    replacement.id = id;
    replacement.amount = 200;
    fenced(status -> entities.merge(replacement));
    Invoice current = leases.call(lease, () -> entities.find(Invoice.class, id));
    current.amount += 5;
    fenced(status -> entities.merge(current));
    assertThat(amount()).isEqualTo(205);
  }

  @Test
  void versionedEntityIsRefusedOnlyIfItsRowHasChanged() {
    VersionedInvoice early = entities.find(VersionedInvoice.class, id);
    fenced(status -> entities.merge(early));
    fenced(status -> add(5));
    assertThatThrownBy(() -> fenced(status -> entities.merge(early)))
        .isInstanceOf(OptimisticLockException.class);
  }

  @Test
  void detachedEntitiesCanBeAllowed() {
    try (var lenient =
            TestApplication.start(
                TestApplication.urls()[0], "highwater.transactions.allow-detached-entities=true");
        EntityManager session = lenient.getBean(EntityManagerFactory.class).createEntityManager()) {
      Invoice early = session.find(Invoice.class, id);
      session.clear();
      early.amount = 1;
      fenced(status -> add(5));
      assertThat(leases.call(lease, () -> session.merge(early)).amount).isEqualTo(1);
    }
  }

  @Test
  void extendedPersistenceContextCannotWriteItsOldEntities() {
    EntityManager extended =
        ExtendedEntityManagerCreator.createContainerManagedEntityManager(factory);
    try (var session = ((EntityManagerProxy) extended).getTargetEntityManager()) {
      session.find(Invoice.class, id);
      successorAdds(7);
      assertThatThrownBy(() ->
              leases.run(
                  client.takeOver(id),
                  () -> in("REQUIRED", status -> extended.find(Invoice.class, id).amount += 5)))
          .hasStackTraceContaining("loaded outside that lease");
    }
    assertThat(amount()).isEqualTo(107);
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
