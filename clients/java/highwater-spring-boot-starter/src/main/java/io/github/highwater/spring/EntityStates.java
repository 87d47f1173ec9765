package io.github.highwater.spring;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.time.temporal.Temporal;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.Hibernate;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.persister.collection.CollectionPersister;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.type.CollectionType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.EntityType;
import org.hibernate.type.Type;
import org.springframework.util.CollectionUtils;

/**
 * Compares an entity as it was loaded with its current row, to find out whether saving it would
 * overwrite a newer write. It compares only the state whose change the entity's version column
 * would not reveal. What cannot be compared counts as different.
 */
final class EntityStates {
  private final SessionFactoryImplementor factory;
  private final Map<EntityPersister, List<Integer>> compared = new ConcurrentHashMap<>();

  EntityStates(SessionFactoryImplementor factory) {
    this.factory = factory;
  }

  boolean needsCheck(EntityPersister persister) {
    return persister.isMutable()
        && (!persister.isVersioned()
            || !properties(persister).isEmpty()
            || Stream.of(persister.getPropertyTypes()).anyMatch(this::hasWrittenCollection));
  }

  /**
   * Returns a copy of the properties other than collections, which can be compared with {@code
   * equals}. The copy refers to no entity, and so keeps none alive.
   */
  Object of(Object entity, EntityPersister persister) {
    try {
      List<Object> state = new ArrayList<>();
      for (int i : properties(persister)) {
        state.add(copy(persister.getPropertyTypes()[i], persister.getValue(entity, i)));
      }
      return state;
    } catch (RuntimeException e) {
      // A custom Hibernate type can fail to copy its value. That must not break the loading of
      // entities throughout the application, so return a state that equals no other.
      return new Object();
    }
  }

  /**
   * Reports whether the collections still hold in the database what they held when they were
   * loaded. Hibernate keeps a snapshot of the loaded content in each collection.
   *
   * @param merging whether to include the inverse side of an association. A merge treats the
   *     children that the entity lacks as orphans and removes them, but a flush does not.
   */
  boolean sameCollections(Object old, Object current, EntityPersister persister, boolean merging) {
    return sameCollections(
        persister.getPropertyTypes(),
        persister.getValues(old),
        persister.getValues(current),
        persister.isVersioned(),
        merging);
  }

  private boolean sameCollections(
      Type[] types, Object[] old, Object[] current, boolean versioned, boolean merging) {
    for (int i = 0; i < types.length; i++) {
      if (!hasWrittenCollection(types[i])
          || LazyPropertyInitializer.UNFETCHED_PROPERTY.equals(old[i])) {
        continue;
      }
      boolean same =
          types[i] instanceof CompositeType parts
              ? sameCollections(
                  parts.getSubtypes(),
                  values(parts, old[i]),
                  values(parts, current[i]),
                  versioned,
                  merging)
              : sameCollection((CollectionType) types[i], old[i], current[i], versioned, merging);
      if (!same) {
        return false;
      }
    }
    return true;
  }

  private boolean sameCollection(
      CollectionType type, Object old, Object current, boolean versioned, boolean merging) {
    CollectionPersister persister = persister(type);
    if (!Hibernate.isInitialized(old) || (persister.isInverse() && !merging)) {
      // Hibernate will not write this collection's rows, so they need no comparison.
      return true;
    }
    Object stored = List.of();
    if (current instanceof PersistentCollection<?> collection) {
      collection.forceInitialization();
      stored = collection.getStoredSnapshot();
    } else if (current != null) {
      return false;
    }
    if (old instanceof PersistentCollection<?> collection) {
      return count(rows(type, collection.getStoredSnapshot())).equals(count(rows(type, stored)));
    }
    // The application has replaced the collection object, so Hibernate's snapshot of its loaded
    // content is gone. The inverse side of an association counts as unchanged if it still has every
    // child that is in the database. Any other collection counts as unchanged only if the entity
    // has a version column, with which Hibernate detects a change by itself.
    return persister.isInverse() ? rows(type, old).containsAll(rows(type, stored)) : versioned;
  }

  /** Returns copies of the elements of a collection or its snapshot, with their keys or indexes. */
  @SuppressWarnings({"deprecation", "removal"}) // getIndexType has no replacement that gives a Type
  private List<Object> rows(CollectionType type, Object collection) {
    CollectionPersister persister = persister(type);
    Type element = type.getElementType(factory);
    List<Object> rows = new ArrayList<>();
    if (collection instanceof Map<?, ?> map) { // Hibernate also keeps a set's snapshot as a map
      map.forEach((key, value) ->
          rows.add(
              persister.hasIndex()
                  ? List.of(copy(persister.getIndexType(), key), copy(element, value))
                  : copy(element, value)));
    } else if (collection != null) {
      for (Object value :
          collection instanceof Collection<?> list
              ? list
              : CollectionUtils.arrayToList(collection)) {
        rows.add(
            persister.hasIndex()
                ? List.of(rows.size(), copy(element, value))
                : copy(element, value));
      }
    }
    return rows;
  }

  private static Map<Object, Long> count(List<Object> rows) {
    return rows.stream().collect(Collectors.groupingBy(Function.identity(), Collectors.counting()));
  }

  private Object copy(Type type, Object value) {
    if (value == null || type.isCollectionType()) {
      return List.of();
    }
    if (LazyPropertyInitializer.UNFETCHED_PROPERTY.equals(value) || type.isAnyType()) {
      return new Object();
    }
    if (type instanceof EntityType association) {
      Type id =
          factory
              .getMappingMetamodel()
              .getEntityDescriptor(association.getAssociatedEntityName())
              .getIdentifierType();
      return copy(id, factory.getPersistenceUnitUtil().getIdentifier(value));
    }
    if (type instanceof CompositeType parts) {
      Object[] values = values(parts, value);
      return IntStream.range(0, values.length)
          .mapToObj(i -> copy(parts.getSubtypes()[i], values[i]))
          .toList();
    }
    return new Value(type, type.deepCopy(value, factory));
  }

  private static Object[] values(CompositeType type, Object value) {
    return value == null ? new Object[type.getSubtypes().length] : type.getPropertyValues(value);
  }

  private List<Integer> properties(EntityPersister persister) {
    return compared.computeIfAbsent(
        persister,
        _ ->
            IntStream.range(0, persister.getPropertyTypes().length)
                .filter(i -> isCompared(persister, i))
                .boxed()
                .toList());
  }

  private static boolean isCompared(EntityPersister persister, int i) {
    if (persister.getPropertyTypes()[i].isCollectionType()) {
      return false;
    }
    boolean covered = persister.isVersioned() && persister.getPropertyVersionability()[i];
    return (persister.getPropertyUpdateability()[i] && !covered)
        || persister.getPropertyCascadeStyles()[i].hasOrphanDelete();
  }

  private boolean hasWrittenCollection(Type type) {
    if (type instanceof CollectionType collection) {
      CollectionPersister persister = persister(collection);
      return persister.isMutable() && (!persister.isInverse() || persister.hasOrphanDelete());
    }
    return type instanceof CompositeType parts
        && Stream.of(parts.getSubtypes()).anyMatch(this::hasWrittenCollection);
  }

  private CollectionPersister persister(CollectionType type) {
    return factory.getMappingMetamodel().getCollectionDescriptor(type.getRole());
  }

  /** A basic value, compared as Hibernate does: 1.0 equals 1.00, and arrays by their content. */
  private record Value(Type type, Object value) {
    private static final Duration PRECISION = ChronoUnit.MICROS.getDuration();

    @Override
    public boolean equals(Object other) {
      return other instanceof Value that
          && (type.isEqual(value, that.value) || sameTime(that.value));
    }

    /**
     * Compares times to the microsecond. An entity keeps the nanoseconds and the offset that its
     * row lost when the entity was saved.
     */
    private boolean sameTime(Object other) {
      return isTime(value)
          && isTime(other)
          && Duration.between((Temporal) value, (Temporal) other).abs().compareTo(PRECISION) < 0;
    }

    private static boolean isTime(Object value) {
      return value instanceof Temporal time && time.isSupported(ChronoUnit.NANOS);
    }

    @Override
    public int hashCode() {
      return isTime(value) ? 0 : type.getHashCode(value);
    }
  }
}
