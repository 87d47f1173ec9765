package io.github.highwater.internal;

import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.function.IntSupplier;

/** Begins calls in order, a limited number at a time. */
final class Lane {
  private final IntSupplier limit;
  private final Set<Call<?>> queued = new LinkedHashSet<>();
  private final Set<Call<?>> active = new HashSet<>();

  Lane(IntSupplier limit) {
    this.limit = limit;
  }

  void enter(Call<?> call) {
    queued.add(call);
    admit();
  }

  /**
   * Removes a call, whether it has begun or is still queued, and begins the calls that then fit.
   */
  void leave(Call<?> call) {
    queued.remove(call);
    active.remove(call);
    admit();
  }

  private void admit() {
    while (!queued.isEmpty() && active.size() < limit.getAsInt()) {
      Call<?> call = queued.iterator().next();
      queued.remove(call);
      active.add(call);
      call.begin();
    }
  }
}
