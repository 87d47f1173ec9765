package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.sql.Connection;
import java.util.List;
import java.util.Objects;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.SharedSessionContract;
import org.hibernate.StaleObjectStateException;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.service.spi.EventListenerRegistrationException;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.MergeContext;
import org.hibernate.event.spi.MergeEvent;
import org.hibernate.event.spi.MergeEventListener;
import org.hibernate.event.spi.PostInsertEvent;
import org.hibernate.event.spi.PostInsertEventListener;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.hibernate.event.spi.PostUpdateEvent;
import org.hibernate.event.spi.PostUpdateEventListener;
import org.hibernate.event.spi.PreCollectionRemoveEvent;
import org.hibernate.event.spi.PreCollectionRemoveEventListener;
import org.hibernate.event.spi.PreCollectionUpdateEvent;
import org.hibernate.event.spi.PreCollectionUpdateEventListener;
import org.hibernate.event.spi.PreDeleteEvent;
import org.hibernate.event.spi.PreDeleteEventListener;
import org.hibernate.event.spi.PreUpdateEvent;
import org.hibernate.event.spi.PreUpdateEventListener;
import org.hibernate.persister.entity.EntityPersister;
import org.springframework.util.ReflectionUtils;

/**
 * Refuses to write, under a lease, an entity that was loaded without that lease and has changed in
 * the database since. The write would undo another holder's write, but its token is valid, so no
 * guard can reject it. A version column is not enough: it does not change with the children of a
 * one-to-many association.
 *
 * <p>This class remembers the loaded state of entities even while no lease is held, because any of
 * them can be saved under a lease later.
 */
final class StaleEntityCheck
    implements PostLoadEventListener,
        PostInsertEventListener,
        PostUpdateEventListener,
        MergeEventListener,
        PreUpdateEventListener,
        PreDeleteEventListener,
        PreCollectionUpdateEventListener,
        PreCollectionRemoveEventListener {

  /**
   * An entity's state in the database when it was loaded or saved, and the leases under which that
   * state is known to be current.
   */
  private record Loaded(EntityPersister persister, Object state, List<Lease> leases) {}

  private final WeakIdentityMap<Loaded> loaded = new WeakIdentityMap<>();
  private final SessionFactory factory;
  private final EntityStates states;

  private StaleEntityCheck(SessionFactoryImplementor factory) {
    this.factory = factory;
    states = new EntityStates(factory);
  }

  static void install(SessionFactoryImplementor factory) {
    var check = new StaleEntityCheck(factory);
    var listeners = factory.getEventEngine().getListenerRegistry();
    try {
      listeners.getEventListenerGroup(EventType.MERGE).prependListener(check);
    } catch (EventListenerRegistrationException duplicate) {
      // This listener is already installed, as when two transaction managers share the factory.
      return;
    }
    listeners.getEventListenerGroup(EventType.POST_LOAD).appendListener(check);
    listeners.getEventListenerGroup(EventType.POST_INSERT).appendListener(check);
    listeners.getEventListenerGroup(EventType.POST_UPDATE).appendListener(check);
    listeners.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(check);
    listeners.getEventListenerGroup(EventType.PRE_DELETE).appendListener(check);
    listeners.getEventListenerGroup(EventType.PRE_COLLECTION_UPDATE).appendListener(check);
    listeners.getEventListenerGroup(EventType.PRE_COLLECTION_REMOVE).appendListener(check);
  }

  @Override
  public void onPostLoad(PostLoadEvent event) {
    remember(event.getEntity(), event.getPersister());
  }

  @Override
  public void onPostInsert(PostInsertEvent event) {
    remember(event.getEntity(), event.getPersister());
  }

  @Override
  public void onPostUpdate(PostUpdateEvent event) {
    remember(event.getEntity(), event.getPersister());
  }

  @Override
  public boolean requiresPostCommitHandling(EntityPersister persister) {
    return false;
  }

  @Override
  public void onMerge(MergeEvent event, MergeContext cascade) {
    onMerge(event);
  }

  @Override
  public void onMerge(MergeEvent event) {
    if (Hibernate.isInitialized(event.getOriginal())) { // an uninitialized proxy has no state
      check(Hibernate.unproxy(event.getOriginal()), event);
    }
  }

  @Override
  public boolean onPreUpdate(PreUpdateEvent event) {
    check(event.getEntity(), event);
    return false; // false lets Hibernate continue with the write
  }

  @Override
  public boolean onPreDelete(PreDeleteEvent event) {
    check(event.getEntity(), event);
    return false;
  }

  @Override
  public void onPreUpdateCollection(PreCollectionUpdateEvent event) {
    check(event.getAffectedOwnerOrNull(), event);
  }

  @Override
  public void onPreRemoveCollection(PreCollectionRemoveEvent event) {
    check(event.getAffectedOwnerOrNull(), event);
  }

  private void remember(Object entity, EntityPersister persister) {
    if (states.needsCheck(persister)) {
      loaded.put(entity, new Loaded(persister, states.of(entity, persister), LeaseScope.leases()));
    }
  }

  private void check(Object entity, Object event) {
    List<Lease> leases = LeaseScope.leases();
    Loaded earlier = leases.isEmpty() || entity == null ? null : loaded.get(entity);
    if (earlier == null || earlier.leases().containsAll(leases)) {
      return;
    }
    SharedSessionContract session = sessionOf(event);
    boolean merging = event instanceof MergeEvent;
    if (session == null
        || !session.doReturningWork(connection -> mayWrite(entity, earlier, merging, connection))) {
      throw new IllegalStateException(
          "cannot save "
              + entity.getClass().getName()
              + " under lease "
              + leases.getLast().resource()
              + ": it was loaded outside that lease, and differs from the database in a way that could undo another holder's update. Pass its ID into the work, and load it there");
    }
    loaded.put(entity, new Loaded(earlier.persister(), earlier.state(), leases));
  }

  /**
   * Reports whether the entity is unchanged in the database, and so may be written. It loads a
   * second copy in the same transaction, without touching the application's session.
   */
  private boolean mayWrite(Object entity, Loaded earlier, boolean merging, Connection connection) {
    EntityPersister persister = earlier.persister();
    Object id = factory.getPersistenceUnitUtil().getIdentifier(entity);
    if (id == null) {
      return true; // the application has cleared the ID, to insert a copy
    }
    try (Session session = factory.withOptions().connection(connection).openSession()) {
      Object current = Hibernate.unproxy(session.find(persister.getMappedClass(), id));
      if (current == null) {
        if (persister.isVersioned()) {
          throw new StaleObjectStateException(persister.getEntityName(), id);
        }
        return false;
      }
      if (persister.isVersioned()
          && !persister
              .getVersionType()
              .isEqual(persister.getVersion(entity), persister.getVersion(current))) {
        throw new StaleObjectStateException(persister.getEntityName(), id);
      }
      return Objects.equals(earlier.state(), states.of(current, persister))
          && states.sameCollections(entity, current, persister, merging);
    }
  }

  /**
   * Calls the event's getSession by reflection, because its return type differs between versions of
   * Hibernate.
   */
  private static SharedSessionContract sessionOf(Object event) {
    return (SharedSessionContract)
        ReflectionUtils.invokeMethod(
            ReflectionUtils.findMethod(event.getClass(), "getSession"), event);
  }
}
