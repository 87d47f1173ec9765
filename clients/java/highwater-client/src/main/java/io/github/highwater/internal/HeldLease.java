package io.github.highwater.internal;

import io.github.highwater.HighwaterException;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.StaleTokenException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.OptionalInt;
import java.util.function.Consumer;

/** A lease's state in this process. Thread-safe. */
public final class HeldLease implements Lease {
  /** Gives a lease back to the cluster. */
  public interface Owner {
    /** Releases the lease, and returns false if the cluster reports that it had already ended. */
    boolean release(HeldLease lease, boolean wasHeld);
  }

  private final Events events;
  private final Owner owner;
  private final HoldLimit limit; // null if the hold has no maxHold
  private volatile Grant grant;

  // A private lock, because the I/O loop takes it and the application could hold the lease's
  // monitor.
  private final Object lock = new Object();
  private final List<Consumer<? super LeaseLostException>> lossActions = new ArrayList<>();
  private boolean handedOver;
  private boolean late;
  private boolean released;
  private LeaseLostException loss;
  private HighwaterException renewalError;
  private volatile Runnable progressAction = () -> {};

  public HeldLease(Grant grant, Events events, Owner owner) {
    this(grant, null, events, owner);
  }

  HeldLease(Grant grant, HoldLimit limit, Events events, Owner owner) {
    this.grant = grant;
    this.limit = limit;
    this.events = events;
    this.owner = owner;
  }

  @Override
  public String resource() {
    return grant.resource();
  }

  @Override
  public long token() {
    return grant.token();
  }

  @Override
  public String holder() {
    return grant.holder();
  }

  @Override
  public OptionalInt slot() {
    return grant.slot();
  }

  @Override
  public boolean isHeld() {
    synchronized (lock) {
      if (loss == null && !released && isAtLimit()) {
        limit.end(this);
      }
      if (loss == null && !released && grant.left() <= Grant.MARGIN) {
        markLost(ended("was not renewed in time", renewalError));
      }
      return loss == null && !released;
    }
  }

  @Override
  public void check() {
    if (!isHeld()) {
      throw whyEnded();
    }
  }

  @Override
  public void progress() {
    synchronized (lock) {
      if (limit != null && isHeld()) {
        limit.restart();
      }
    }
    progressAction.run();
  }

  /**
   * Sets an action that runs at each {@link #progress}, to restart a time limit that another class
   * keeps, such as ShedLock's {@code lockAtMostFor}. Replaces an earlier action.
   */
  public void onProgress(Runnable action) {
    progressAction = action;
  }

  @Override
  public void onLoss(Consumer<? super LeaseLostException> action) {
    Objects.requireNonNull(action, "action");
    synchronized (lock) {
      if (isHeld()) {
        lossActions.add(action);
      }
      if (loss == null) {
        return;
      }
    }
    action.accept(whyEnded());
  }

  @Override
  public void markLost(LeaseLostException cause) {
    Objects.requireNonNull(cause, "cause");
    synchronized (lock) {
      if (loss != null || released) {
        return;
      }
      loss = cause;
      lossActions.forEach(action -> events.runLossAction(() -> action.accept(cause)));
      if (handedOver) {
        events.loss(grant, cause);
      }
    }
  }

  @Override
  public boolean release() {
    return stopRenewing() && giveBack();
  }

  @Override
  public void close() {
    if (stopRenewing() && !giveBack()) {
      throw whyEnded();
    }
  }

  @Override
  public String toString() {
    return "Lease[" + resource() + ", token " + token() + "]";
  }

  /** Records the result of a renewal. A late success does not revive the lease. */
  public void renewed(Result<Grant> result) {
    synchronized (lock) {
      if (result.error() instanceof LeaseLostException lost) {
        markLost(ended("was lost: " + lost.getMessage(), lost.getCause()));
      } else if (result.error() != null) {
        renewalError = result.error();
      } else if (isHeld()) {
        grant = result.value();
        renewalError = null;
        late = false;
      }
    }
  }

  boolean isAtLimit() {
    return limit != null && limit.isReached();
  }

  Grant grant() {
    return grant;
  }

  /**
   * Checks that the lease is still held, just before the caller receives it. Until this call,
   * neither a late renewal nor the loss of the lease is reported to the application's listener.
   */
  void handOver() {
    synchronized (lock) {
      check();
      handedOver = true;
    }
  }

  /** Releases a lease that the caller never received. Returns false if the cluster had ended it. */
  boolean discard() {
    return !stopRenewing() || owner.release(this, false);
  }

  void reportIfLate() {
    synchronized (lock) {
      if (handedOver && !late && grant.left() <= Grant.LATE) {
        late = true;
        events.lateRenewal(grant);
      }
    }
  }

  LeaseLostException ended(String how, Throwable cause) {
    return new LeaseLostException("the lease on " + resource() + " " + how, cause);
  }

  /**
   * Marks the lease as released, and returns true the first time. No loss is recorded afterwards.
   */
  private boolean stopRenewing() {
    synchronized (lock) {
      boolean first = isHeld() || !released;
      released = true;
      return first;
    }
  }

  private boolean giveBack() {
    owner.release(this, loss == null);
    return loss == null;
  }

  /**
   * Returns the reason why the lease has ended. The exception is new each time, because
   * try-with-resources cannot add an exception to itself as suppressed.
   */
  private LeaseLostException whyEnded() {
    if (loss instanceof StaleTokenException stale) {
      return new StaleTokenException(
          stale.getMessage(), stale.resource(), stale.token(), stale.highWater(), stale.getCause());
    }
    return loss == null
        ? ended("was released", null)
        : new LeaseLostException(loss.getMessage(), loss.getCause());
  }
}
