package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.util.List;
import org.hibernate.Hibernate;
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
import org.hibernate.persister.entity.EntityPersister;

/**
 * Refuses to merge, under a lease, an entity that was loaded or inserted without that lease. The
 * merge would overwrite other holders' updates with a valid token, so no guard can reject it.
 *
 * <p>Entities are recorded even without a lease, to distinguish them from new objects. Hibernate
 * itself checks those that have a version.
 */
final class DetachedEntityCheck
    implements PostLoadEventListener, PostInsertEventListener, MergeEventListener {
  private final WeakIdentityMap<List<Lease>> loadedUnder = new WeakIdentityMap<>();

  private DetachedEntityCheck() {}

  static void install(SessionFactoryImplementor factory) {
    var check = new DetachedEntityCheck();
    var listeners = factory.getEventEngine().getListenerRegistry();
    try {
      listeners.getEventListenerGroup(EventType.MERGE).prependListener(check);
    } catch (EventListenerRegistrationException duplicate) {
      return; // another transaction manager shares this factory
    }
    listeners.getEventListenerGroup(EventType.POST_LOAD).appendListener(check);
    listeners.getEventListenerGroup(EventType.POST_INSERT).appendListener(check);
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
  public boolean requiresPostCommitHandling(EntityPersister persister) {
    return false;
  }

  private void remember(Object entity, EntityPersister persister) {
    if (persister.isMutable() && !persister.isVersioned()) {
      loadedUnder.put(entity, LeaseScope.leases());
    }
  }

  @Override
  public void onMerge(MergeEvent event, MergeContext cascade) {
    onMerge(event);
  }

  @Override
  public void onMerge(MergeEvent event) {
    if (!Hibernate.isInitialized(event.getOriginal())) {
      return; // a reference has no state to merge
    }
    Object entity = Hibernate.unproxy(event.getOriginal());
    List<Lease> earlier = loadedUnder.get(entity);
    for (Lease lease : LeaseScope.leases()) {
      if (earlier != null && !earlier.contains(lease)) {
        throw new IllegalStateException(
            "cannot save "
                + entity.getClass().getName()
                + " under lease "
                + lease.resource()
                + ": it was loaded outside that lease, and could overwrite another holder's update. Load it again or give it a @Version; if no such entity is guarded, set highwater.transactions.allow-detached-entities=true");
      }
    }
  }
}
