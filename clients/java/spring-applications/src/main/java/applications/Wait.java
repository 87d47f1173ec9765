package applications;

import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;

final class Wait {
  // The time after which a wait fails its test. A passing test waits far less.
  private static final Duration PATIENCE = Duration.ofMinutes(2);

  private Wait() {}

  static void until(String what, BooleanSupplier happened) {
    long start = System.nanoTime();
    while (!happened.getAsBoolean()) {
      if (System.nanoTime() - start > PATIENCE.toNanos()) {
        throw new AssertionError("timed out waiting for " + what);
      }
      LockSupport.parkNanos(5_000_000);
    }
  }
}
