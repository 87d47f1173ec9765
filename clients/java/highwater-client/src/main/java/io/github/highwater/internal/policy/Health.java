package io.github.highwater.internal.policy;

import java.util.function.DoubleSupplier;

/** What the calls of one client have learned about the cluster. Not thread-safe. */
public final class Health {
  private static final double SLOW_RESPONSE = 250;
  // The size of the client's retry budget. A call that fails takes one unit for each attempt after
  // its first, and a call that gets a final response returns one unit. While the budget is empty,
  // reads and ordinary writes are retried more slowly.
  private static final int FULL_BUDGET = 10;
  // How long the measured latency and the used retry budget are kept without an update.
  private static final double MEMORY = 30_000;
  // The time between writes that are sent although they will probably time out, to notice a
  // recovery.
  private static final double PROBE_INTERVAL = 500;
  // How long after the last write the measured latency is trusted. After that, the client no longer
  // refuses a write because of a slowdown that may have ended.
  private static final double STALE_AFTER = 4000;

  // The number of endpoints that the user gave, which come first. The others are further addresses
  // of their names, and may all belong to one load balancer.
  final int listed;
  int endpoints;
  final DoubleSupplier random;
  int preferred; // the endpoint at which calls begin

  private double lastWrite;
  // When the client last sent a write that would probably miss its deadline, to find out whether
  // the cluster is fast again. It is reset once that write, or a later call, gets a final response.
  private double lastProbe = -Schedule.NEVER;
  private double latency; // a recent peak of the response time
  private double sustained;
  private double slowSince = Schedule.NEVER;
  private double sampled;
  private int budget = FULL_BUDGET;
  private double charged;

  public Health(int endpoints, DoubleSupplier random) {
    this.listed = endpoints;
    this.endpoints = endpoints;
    this.random = random;
  }

  /**
   * Changes the number of endpoints. A call in progress may still name an endpoint that is gone.
   */
  public void resize(int count) {
    endpoints = count;
    preferred %= count;
  }

  /** Reports whether a write is worth sending, after it has queued inside the client. */
  public boolean admit(double now, double queued, double left) {
    if (left < Math.min(queued, 2 * latency(now))) {
      return false;
    }
    if (left < sustained && now - Math.max(lastWrite, sampled) >= STALE_AFTER) {
      sustained = 0;
    }
    return left >= sustained || now - lastProbe >= PROBE_INTERVAL;
  }

  /**
   * Records that an attempt of a write begins. {@code hopeless} means that the write has less time
   * left than responses are taking. Such a write is sent only as a probe of whether the cluster is
   * fast again, and postpones the next probe. Other writes do not count as probes, because they may
   * be slow just because they are large.
   */
  void wrote(double now, boolean hopeless) {
    lastWrite = now;
    if (hopeless) {
      lastProbe = now;
    }
  }

  /**
   * Returns the latency during a lasting slowdown, and otherwise zero. A slowdown counts as lasting
   * once a write that began after a slow response is slow too. A leader election does not cause
   * that, because it delays only the writes that are already in flight.
   */
  public double sustained(double now) {
    forget(now);
    return sustained;
  }

  double latency(double now) {
    forget(now);
    return latency;
  }

  int budget(double now) {
    forget(now);
    return budget;
  }

  void avoid(int endpoint) {
    if (preferred == endpoint) {
      preferred = (endpoint + 1) % endpoints;
    }
  }

  /**
   * Updates the measured latency with an attempt that began at {@code sent} and has just got a
   * final response.
   */
  void sample(double now, double sent) {
    forget(now);
    sampled = now;
    if (sent >= lastProbe) {
      lastProbe = -Schedule.NEVER;
    }
    double took = now - sent;
    if (took < SLOW_RESPONSE) {
      resetLatency(took);
      return;
    }
    if (sent >= slowSince) {
      sustained = Math.min(took, latency);
    }
    latency = Math.max(took, (3 * latency + took) / 4);
    slowSince = Math.min(slowSince, now);
  }

  /**
   * Reports whether the next call should try a second endpoint after the normal delay, instead of
   * the longer delay that a high measured latency causes. That shows whether only the preferred
   * endpoint is slow. During a slowdown, this is true once every {@link #MEMORY} milliseconds.
   */
  boolean recheck(double now) {
    boolean due = now - slowSince >= MEMORY;
    if (due) {
      slowSince = now;
    }
    return due;
  }

  void refund() {
    budget = Math.min(budget + 1, FULL_BUDGET);
  }

  void charge(double now, int attempts) {
    budget = Math.max(budget(now) - attempts, 0);
    charged = now;
  }

  private void forget(double now) {
    if (now - sampled >= MEMORY) {
      resetLatency(0);
    }
    if (now - charged >= MEMORY) {
      budget = FULL_BUDGET;
    }
  }

  private void resetLatency(double value) {
    latency = value;
    sustained = 0;
    slowSince = Schedule.NEVER;
  }
}
