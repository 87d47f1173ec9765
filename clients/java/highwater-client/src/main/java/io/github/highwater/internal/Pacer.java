package io.github.highwater.internal;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.Executor;

/**
 * Lets only a few attempts of waiting acquires start in each iteration of the I/O loop, which keeps
 * the iterations short even if CPU time is scarce. Many attempts at once would delay renewals. They
 * would also delay each other until all were resent to another endpoint. An acquire that is being
 * resent goes before new acquires, so that it keeps its position in the cluster's queue.
 */
final class Pacer {
  private static final int PER_TURN = 4;

  private final Executor loop;
  private final Set<Runnable> continuing = new LinkedHashSet<>();
  private final Set<Runnable> fresh = new LinkedHashSet<>();
  private int started; // the attempts that have started in this iteration of the I/O loop

  Pacer(Executor loop) {
    this.loop = loop;
  }

  /**
   * Runs {@code start} now or in a later iteration of the I/O loop. {@code continues} marks a
   * waiting acquire that is being resent, which goes before new acquires.
   */
  void enter(Runnable start, boolean continues) {
    (continues ? continuing : fresh).add(start);
    admit();
  }

  void leave(Runnable start) {
    continuing.remove(start);
    fresh.remove(start);
  }

  private void admit() {
    while (started < PER_TURN && !(continuing.isEmpty() && fresh.isEmpty())) {
      Runnable start = (continuing.isEmpty() ? fresh : continuing).iterator().next();
      leave(start);
      if (started++ == 0) {
        loop.execute(this::nextTurn);
      }
      start.run();
    }
  }

  private void nextTurn() {
    started = 0;
    admit();
  }
}
