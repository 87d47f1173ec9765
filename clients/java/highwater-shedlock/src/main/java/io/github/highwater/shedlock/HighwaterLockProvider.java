package io.github.highwater.shedlock;

import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.internal.HeldLease;
import io.github.highwater.internal.HoldLimit;
import io.github.highwater.internal.Validate;
import io.github.highwater.spring.LeaseScope;
import io.github.highwater.spring.LeaseTemplate;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * Runs each ShedLock job under a lease with the lock's name, so that its transactions are fenced as
 * in {@link LeaseTemplate}.
 *
 * <ul>
 *   <li>The lease is renewed while the job runs, so a dead holder's lock is free after one TTL.
 *   <li>At {@code lockAtMostFor}, renewal stops, and the job can no longer commit. The lease's
 *       {@code progress} restarts that time.
 *   <li>{@code lockAtLeastFor} is the lease's minimum hold, of at most 24 h.
 *   <li>An extension keeps the token. It cannot shorten the minimum hold, and lengthens it only
 *       while this process runs.
 * </ul>
 *
 * <p>ShedLock's {@code LockAssert} still passes after a loss. Check {@link LeaseScope#currentLease}
 * instead.
 */
public final class HighwaterLockProvider implements ExtensibleLockProvider, AutoCloseable {
  private static final Logger LOG = System.getLogger(HighwaterLockProvider.class.getName());
  private static final Duration MAX_MINIMUM_HOLD = Duration.ofHours(24);

  private final LeaseTemplate leases;
  private final HoldOptions options;
  private final ScheduledThreadPoolExecutor timer;
  private volatile Thread timerThread;

  /**
   * Creates a provider. Spring Boot does so unless the application defines a {@link LockProvider}.
   *
   * @param ttl how long a lease lasts without renewal: 1 s to 24 h
   */
  public HighwaterLockProvider(LeaseTemplate leases, Duration ttl) {
    this.leases = Objects.requireNonNull(leases, "leases");
    options = HoldOptions.noWait().ttl(ttl);
    timer = new ScheduledThreadPoolExecutor(1, this::newTimerThread);
    timer.setRemoveOnCancelPolicy(true);
    timer.setKeepAliveTime(1, TimeUnit.SECONDS);
    timer.allowCoreThreadTimeOut(true);
  }

  /**
   * Acquires the lease without waiting, seals, and binds the lease to this thread until it is
   * unlocked, {@linkplain LeaseScope#handOver handed over}, or the thread's web request ends.
   *
   * @return nothing if the lock is taken
   * @throws HighwaterException if the cluster or the seal fails, so that an outage is not mistaken
   *     for another instance's run
   * @throws IllegalStateException if this thread is in a transaction
   * @throws IllegalArgumentException if the name is not a resource name, or {@code lockAtLeastFor}
   *     exceeds 24 h
   */
  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    if (timer.isShutdown()) {
      throw new IllegalStateException("the lock provider is closed");
    }
    checkName(configuration);
    checkMinimumHold(configuration);
    return leases
        .tryOpen(configuration.getName(), options.minHold(configuration.getLockAtLeastFor()))
        .map(scope -> start(configuration, scope));
  }

  static void checkName(LockConfiguration lock) {
    try {
      Validate.name("the lock's name", lock.getName());
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException(e.getMessage() + "; rename lock " + lock.getName(), e);
    }
  }

  static void checkMinimumHold(LockConfiguration lock) {
    if (lock.getLockAtLeastFor().compareTo(MAX_MINIMUM_HOLD) > 0) {
      throw new IllegalArgumentException(
          "lockAtLeastFor of lock "
              + lock.getName()
              + " must be at most 24h, not "
              + lock.getLockAtLeastFor()
              + "; shorten it, or let the job record when it last ran");
    }
  }

  private SimpleLock start(LockConfiguration configuration, LeaseScope scope) {
    try {
      return new LeaseLock(configuration, scope, false);
    } catch (RuntimeException e) { // the provider was closed during the acquire
      scope.unbind();
      scope.lease().release();
      throw e;
    }
  }

  /**
   * Stops the provider's thread, which otherwise exits a second after the last unlock. Jobs that
   * are still running keep their leases until they unlock.
   */
  @Override
  public void close() {
    timer.shutdownNow();
    try {
      if (timerThread != null) {
        timerThread.join();
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private Thread newTimerThread(Runnable work) {
    Thread thread = new Thread(work, "highwater-shedlock");
    thread.setDaemon(true);
    timerThread = thread;
    return thread;
  }

  /**
   * A lock that stands for a lease. It does not extend ShedLock's {@code AbstractSimpleLock}, which
   * cannot be unlocked after a failed extension, and so would leave the lease bound to its thread.
   */
  private final class LeaseLock implements SimpleLock {
    private final LockConfiguration configuration;
    private final LeaseScope scope;
    private final boolean extended;
    private Future<?> pending;
    private boolean spent;

    LeaseLock(LockConfiguration configuration, LeaseScope scope, boolean extended) {
      this.configuration = configuration;
      this.scope = scope;
      this.extended = extended;
      // Start lockAtMostFor only after the seal, so that the time to evict a stalled holder does
      // not count against the job.
      startLimit();
      if (scope.lease() instanceof HeldLease held) {
        held.onProgress(this::restartLimit);
      }
    }

    private synchronized void restartLimit() {
      try {
        if (!spent && pending.cancel(false)) {
          startLimit();
        }
      } catch (RejectedExecutionException _) {
        // The provider was closed, so no lockAtMostFor is running any more.
      }
    }

    private void startLimit() {
      Duration length = configuration.getLockAtMostFor();
      var limit = new HoldLimit("job " + configuration.getName(), "lockAtMostFor", length);
      schedule(() -> limit.end(scope.lease()), length);
    }

    private void schedule(Runnable action, Duration delay) {
      pending = timer.schedule(action, TimeUnit.NANOSECONDS.convert(delay), TimeUnit.NANOSECONDS);
    }

    @Override
    public synchronized Optional<SimpleLock> extend(
        Duration lockAtMostFor, Duration lockAtLeastFor) {
      requireUsable();
      var next =
          new LockConfiguration(
              ClockProvider.now(), configuration.getName(), lockAtMostFor, lockAtLeastFor);
      if (!pending.cancel(false) || !scope.lease().isHeld()) {
        return Optional.empty();
      }
      SimpleLock successor = new LeaseLock(next, scope, true);
      spent = true;
      return Optional.of(successor);
    }

    /**
     * Releases the lease, and only logs a loss. ShedLock calls this in a finally block, where an
     * exception would hide the job's exception.
     */
    @Override
    public synchronized void unlock() {
      requireUsable();
      spent = true;
      pending.cancel(false);
      scope.unbind();
      Duration remaining =
          Duration.between(ClockProvider.now(), configuration.getLockAtLeastUntil());
      if (extended && remaining.toMillis() > 0 && scope.lease().isHeld() && !timer.isShutdown()) {
        // Delay the release until the extended lockAtLeastFor is over, because the cluster cannot
        // lengthen a minimum hold.
        schedule(scope.lease()::release, remaining);
        Future<?> release = pending;
        scope.lease().onLoss(loss -> release.cancel(false));
      } else if (!scope.lease().release()) {
        LOG.log(
            Level.WARNING, "job {0} lost its lease before it finished", configuration.getName());
      }
    }

    private void requireUsable() {
      if (spent) {
        throw new IllegalStateException(
            "lock " + configuration.getName() + " was already unlocked or extended");
      }
    }
  }
}
