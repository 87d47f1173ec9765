package io.github.highwater.spring;

import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Attaches values to objects without keeping the objects alive. Thread-safe. The weak maps of the
 * JDK and Spring call {@code equals}, by which two copies of an entity are often the same.
 */
final class WeakIdentityMap<V> {
  private final Map<Object, V> values = new ConcurrentHashMap<>();
  private final ReferenceQueue<Object> collected = new ReferenceQueue<>();

  void put(Object object, V value) {
    for (Object key = collected.poll(); key != null; key = collected.poll()) {
      values.remove(key);
    }
    values.put(new Key(object, collected), value);
  }

  /** Returns the value that is attached to the object, or null if there is none. */
  V get(Object object) {
    return values.get(new Key(object, null));
  }

  private static final class Key extends WeakReference<Object> {
    private final int hash;

    Key(Object object, ReferenceQueue<Object> queue) {
      super(object, queue);
      hash = System.identityHashCode(object);
    }

    @Override
    public int hashCode() {
      return hash;
    }

    @Override
    public boolean equals(Object other) {
      Object object = get();
      return this == other || (object != null && other instanceof Key key && key.refersTo(object));
    }
  }
}
