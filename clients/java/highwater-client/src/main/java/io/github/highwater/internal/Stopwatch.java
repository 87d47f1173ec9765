package io.github.highwater.internal;

import io.github.highwater.internal.net.Loop;

/** Measures time for a lease's deadline. It may overestimate, which only stops a holder early. */
public record Stopwatch(double monotonic, long wall) {
  public static Stopwatch start() {
    return new Stopwatch(Loop.now(), System.currentTimeMillis());
  }

  /**
   * Returns the larger of the two clocks' readings, because the monotonic clock misses system
   * suspend, and the wall clock can be set back.
   */
  double elapsedMs() {
    return Math.max(Loop.now() - monotonic, (double) (System.currentTimeMillis() - wall));
  }
}
