package io.github.highwater.internal;

import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.StaleTokenException;
import io.github.highwater.TooBusyException;
import io.github.highwater.UnavailableException;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.policy.Schedule;
import java.util.List;
import java.util.function.BiFunction;

/**
 * One call of {@code hold} or {@code reserve}, on the caller's thread. It queues until it has a
 * usable lease.
 */
final class Hold {
  // How much earlier than the client a node may end a wait.
  private static final double SLACK_MS = 100;

  private final DefaultClient client;
  private final Callers callers;
  private final String name;
  private final HoldOptions options;
  private final double waitMs;
  private final double began = Loop.now();
  private boolean replaces; // whether the current acquire also ends a reservation
  private boolean dropped; // whether a node dropped the previous acquire from its queue
  private RuntimeException setback; // why the previous acquire gave no usable lease

  Hold(DefaultClient client, String name, HoldOptions options) {
    this.client = client;
    this.name = name;
    this.options = options;
    replaces = options.replacing().isPresent();
    callers = client.context.callers();
    waitMs = options.maxWait().map(wait -> (double) wait.toMillis()).orElse(Schedule.NEVER);
  }

  HeldLease run() {
    for (double backoffMs = 0; ; backoffMs = Schedule.nextBackoff(backoffMs)) {
      boolean waits = leftMs() > 0;
      HeldLease lease = tryOnce(waits);
      if (lease != null && prepare(lease)) {
        return lease;
      }
      if (!waits) {
        throw endedUnused(setback);
      }
      replaces = false;
      callers.sleep(Math.min(backoffMs, leftMs()));
    }
  }

  /** Acquires the resource without renewing it, and returns the reservation's token. */
  long reserve() {
    try {
      return acquire(0, (grant, afterRelease) -> grant.token());
    } catch (LeaseHeldException e) {
      throw explainHeld(e);
    } catch (LeaseLostException e) {
      throw endedUnused(e);
    }
  }

  private UnavailableException endedUnused(RuntimeException cause) {
    return new UnavailableException(
        "the lease on " + name + " ended before it could be used", cause);
  }

  /** Acquires the lease once, and returns it, or null if the call should queue again. */
  private HeldLease tryOnce(boolean waits) {
    try {
      // An acquire that replaces a reservation bypasses the client's limit on waiting acquires,
      // because acquires that wait for that very reservation may have filled the limit.
      return waits && !replaces ? waitInTurn() : acquire(waits ? leftMs() : 0);
    } catch (HighwaterException e) {
      if (waits && replaces && e instanceof LeaseHeldException) {
        return null;
      }
      // Queue again if a node has dropped the waiter because it was not resent in time. After a
      // drop, also retry TooBusyException: an overload that refused the resends can refuse the new
      // acquire too.
      dropped = cutShortBy(e) || (dropped && e instanceof TooBusyException && leftMs() > SLACK_MS);
      if (!dropped && !(e instanceof LeaseLostException)) {
        if (e instanceof LeaseHeldException && isKeptOutByReservation(e)) {
          throw new IllegalArgumentException(
              "replacing: the reservation of "
                  + name
                  + " has a minimum hold, which keeps its own job out; give the minimum hold to the"
                  + " job instead",
              e);
        }
        throw e instanceof LeaseHeldException ? explainHeld(e) : e;
      }
      setback = e;
      return null;
    }
  }

  /**
   * Acquires the lease with a wait. The acquire joins the cluster's queue once the client's limit
   * on waiting acquires, the {@link WaitRoom}, admits it. If the time limit passes first, it is
   * sent once without a wait.
   */
  private HeldLease waitInTurn() {
    WaitRoom room = client.room;
    WaitRoom.Ticket ticket = room.enter(options.limit() + " " + name);
    try {
      while (true) {
        Promise<Boolean> changed = new Promise<>();
        WaitRoom.Turn turn = room.turn(ticket, changed);
        if (turn == WaitRoom.Turn.WAIT_AT_CLUSTER || leftMs() == 0) {
          return acquire(leftMs());
        }
        double delayMs = Schedule.NEVER;
        if (turn == WaitRoom.Turn.POLL) {
          try {
            return acquire(0);
          } catch (LeaseHeldException
              | UnavailableException
              | OutcomeUnknownException
              | TooBusyException e) {
            delayMs = room.pollIntervalMs();
          }
        }
        callers.await(changed, Math.min(delayMs, leftMs()));
      }
    } finally {
      room.leave(ticket);
    }
  }

  private HeldLease acquire(double forMs) {
    return acquire(
        forMs, (grant, afterRelease) -> client.adopt(grant, options.maxHold(), afterRelease));
  }

  /**
   * Sends one acquire, and returns what {@code use} makes of its grant. Throws LeaseLostException
   * if the grant cannot be used.
   *
   * @param use takes the grant, and an action to run once the grant is released
   */
  private <T> T acquire(double forMs, BiFunction<Grant, Runnable, T> use) {
    callers.checkCancelled();
    Request<Result<Grant>> request =
        replaces ? Api.replace(name, options, forMs) : Api.acquire(name, options, forMs);
    Pending<Result<Grant>> pending = client.start(request, client.timeoutMs);
    try {
      return use.apply(refresh(pending.await().get()), forMs > 0 ? pending::cancel : () -> {});
    } catch (HighwaterException e) {
      Result<Grant> result = Result.flatten(pending.join());
      boolean inDoubt = result.error() instanceof OutcomeUnknownException;
      // Withdrawing an acquire means repeating it and releasing any grant. The repeat could itself
      // be granted and start a minimum hold, which a release does not end. So an acquire with a
      // minimum hold is withdrawn only if it may be queued.
      boolean harmless = options.minHold().isZero();
      boolean queued = forMs > 0 && !replaces;
      boolean abandoned = inDoubt && callers.cancelled();
      if (result.error() == null) {
        client.releaser.release(result.value(), DefaultClient.CLEANUP_MS);
        pending.cancel();
      } else if (queued ? abandoned || cutShortBy(e) : abandoned && harmless) {
        withdraw(request);
      } else if (inDoubt && harmless) {
        withdrawInBackground(request);
      }
      throw e;
    }
  }

  /**
   * Undoes an acquire by repeating it without a wait. If the acquire is queued, that removes it
   * from the queue. If it was granted, the response has the grant, which this method releases.
   */
  private void withdraw(Request<Result<Grant>> request) {
    Result<Grant> result =
        Result.flatten(client.start(request.withdrawal(), DefaultClient.CLEANUP_MS).join());
    if (result.error() == null) {
      client.releaser.release(result.value(), DefaultClient.CLEANUP_MS);
    }
  }

  /**
   * Undoes an acquire with {@link #withdraw} on a background thread, because a call that has
   * reached its timeout must not block its caller any longer.
   */
  private void withdrawInBackground(Request<Result<Grant>> request) {
    callers.enter();
    client
        .context
        .threads()
        .execute(() -> {
          try {
            withdraw(request);
          } finally {
            callers.leave();
          }
        });
  }

  /**
   * Renews a new grant if that is due. The TTL counts from the start of the attempt, so a long wait
   * leaves little of the TTL.
   */
  private Grant refresh(Grant granted) {
    Grant grant = granted;
    try {
      for (int tries = 0; tries < 3 && grant.left() <= Grant.DUE; tries++) {
        grant = client.start(Api.renew(List.of(grant)), client.timeoutMs).await().getFirst().get();
      }
      return grant;
    } catch (UnavailableException | OutcomeUnknownException | TooBusyException e) {
      throw new LeaseLostException(
          "the lease on " + grant.resource() + " was not renewed in time", e);
    }
  }

  /**
   * Makes a new lease ready for the caller, which includes the seal if the options ask for one. If
   * that fails, it releases the lease, and either throws or returns false. False means that the
   * call should queue again.
   */
  private boolean prepare(HeldLease lease) {
    try {
      callers.checkCancelled();
      options
          .sealer()
          .ifPresent(
              sealer -> Sealing.seal(client.context, sealer, lease, leftMs(), client.timeoutMs));
      lease.handOver();
      return true;
    } catch (RuntimeException e) {
      // Acquire again if the lease has ended. A stale token does not prove that, so only the
      // release decides in that case. A guard whose mark is above the cluster's tokens rejects even
      // a live lease, and would reject the next lease too.
      boolean ended = !lease.isHeld() && !(e instanceof StaleTokenException);
      boolean atLimit = lease.isAtLimit();
      boolean wasLive = lease.discard();
      callers.checkCancelled();
      if (atLimit) { // do not acquire again: maxHold would run out again
        throw new UnavailableException(
            "the lease on "
                + name
                + " reached its maxHold of "
                + options.maxHold()
                + " before it could be used",
            e);
      }
      if (wasLive && !ended) {
        throw e;
      }
      setback = e;
      return false;
    } catch (Error e) {
      lease.discard();
      throw e;
    }
  }

  /**
   * Reports whether the error ended the wait before its time was up. A node drops a waiter that it
   * has not heard from, and reports the drop like a timeout.
   */
  private boolean cutShortBy(HighwaterException error) {
    return error instanceof LeaseHeldException && leftMs() > SLACK_MS;
  }

  /**
   * Reports whether the minimum hold of the job's own reservation caused the refusal.
   * LeaseHeldException would then wrongly say that another worker has the job.
   */
  private boolean isKeptOutByReservation(HighwaterException refusal) {
    if (options.replacing().isEmpty()
        || !Json.string(refusal.problem(), "reason").equals("min-hold")) {
      return false;
    }
    try {
      client.call(Api.get(name), client.timeoutMs);
      return false;
    } catch (HighwaterException e) {
      if (!e.code().equals("not-held")) {
        throw e;
      }
      return Json.string(e.problem(), "reason").equals("min-hold")
          && Json.integer(e.problem(), "current_token") == options.replacing().orElseThrow();
    }
  }

  private LeaseHeldException explainHeld(HighwaterException error) {
    String holder = Json.string(error.problem(), "holder");
    String why =
        holder.isEmpty() ? " is unavailable: " + error.getMessage() : " is held by " + holder;
    return new LeaseHeldException(name + why, error.getCause());
  }

  private double leftMs() {
    return Math.max(waitMs - Math.floor(Loop.now() - began), 0);
  }
}
