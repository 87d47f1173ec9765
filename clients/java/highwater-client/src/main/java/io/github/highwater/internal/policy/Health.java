package io.github.highwater.internal.policy;

import java.util.function.DoubleSupplier;

/** What the calls of one client have learned about the cluster. Not thread-safe. */
public final class Health {
  private static final double SLOW_RESPONSE = 250;
  // The retry budget: how many retries and hedges of failed calls are allowed before throttling.
  private static final int FULL_BUDGET = 10;
  // How long the measured latency and the used retry budget are kept without an update.
  private static final double MEMORY = 30_000;
  // The time between writes that are sent although they will probably time out, to notice a
  // recovery.
  private static final double PROBE_INTERVAL = 500;
  // How long an idle client still refuses writes because its last response was slow.
  private static final double STALE_AFTER = 4000;

  // The number of endpoints that the user gave, which come first. The others are further addresses
  // of their names, and may all belong to one load balancer.
  final int listed;
  int endpoints;
  final DoubleSupplier random;
  int preferred; // the endpoint at which calls begin

  private double lastWrite;
  // When a write with less time left than the sustained latency last began, to probe for a
  // recovery. It is reset once that write or a later call is settled.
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
   * Records that an attempt of a write begins. It is hopeless if it has less time left than
   * responses take. Only a hopeless write counts as a probe for a recovery, because any other write
   * may be slow just because it is large.
   */
  void wrote(double now, boolean hopeless) {
    lastWrite = now;
    if (hopeless) {
      lastProbe = now;
    }
  }

  /**
   * Returns the latency of a lasting slowdown. It is 0 until a write that began after a slow
   * response was slow too, which an election does not cause.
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

  /** Records the duration of an attempt that settled its call. */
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
   * Reports whether one call should hedge early despite the high latency, in case only its node is
   * slow.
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
