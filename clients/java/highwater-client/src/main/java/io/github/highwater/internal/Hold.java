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

/** One call of {@code hold}, on the caller's thread. It queues until it has a usable lease. */
final class Hold {
  // How much earlier than the client a node may end a wait.
  private static final double SLACK_MS = 100;

  private final DefaultClient client;
  private final Callers callers;
  private final String name;
  private final HoldOptions options;
  private final double waitMs;
  private final double began = Loop.now();
  private boolean dropped; // the previous try lost its place in the queue
  private RuntimeException setback; // why the previous try gave no lease

  Hold(DefaultClient client, String name, HoldOptions options) {
    this.client = client;
    this.name = name;
    this.options = options;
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
        throw new UnavailableException(
            "the lease on " + name + " ended before it could be used", setback);
      }
      callers.sleep(Math.min(backoffMs, leftMs()));
    }
  }

  /** Returns null if the call should queue again. */
  private HeldLease tryOnce(boolean waits) {
    try {
      return waits ? waitInTurn() : acquire(0);
    } catch (HighwaterException e) {
      // An overload that refused a waiter's refreshes can also refuse its return.
      dropped = cutShortBy(e) || (dropped && e instanceof TooBusyException && leftMs() > SLACK_MS);
      if (!dropped && !(e instanceof LeaseLostException)) {
        throw e instanceof LeaseHeldException ? explainHeld(e) : e;
      }
      setback = e;
      return null;
    }
  }

  /**
   * Waits at the cluster once there is a place, or tries without a wait once the limit has passed.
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

  /** Throws LeaseLostException if the grant cannot be used. */
  private HeldLease acquire(double forMs) {
    callers.checkCancelled();
    Request<Grant> request = Api.acquire(name, options, forMs);
    Pending<Grant> pending = client.start(request, client.timeoutMs);
    try {
      return client.adopt(refresh(pending.await()), forMs > 0 ? pending::cancel : () -> {});
    } catch (HighwaterException e) {
      Result<Grant> result = pending.join();
      boolean inDoubt = result.error() instanceof OutcomeUnknownException;
      // A withdrawal can itself cause the grant, whose minimum hold no release would end. Only
      // leaving a queue is worth that risk.
      boolean harmless = options.minHold().isZero();
      boolean abandoned = inDoubt && callers.cancelled();
      if (result.error() == null) {
        client.releaser.release(result.value(), DefaultClient.CLEANUP_MS);
        pending.cancel();
      } else if (forMs > 0 ? abandoned || cutShortBy(e) : abandoned && harmless) {
        withdraw(request);
      } else if (inDoubt && harmless) {
        withdrawInBackground(request);
      }
      throw e;
    }
  }

  /** Leaves the queue, or releases a grant whose response was lost. */
  private void withdraw(Request<Grant> request) {
    Result<Grant> result = client.start(request.withdrawal(), DefaultClient.CLEANUP_MS).join();
    if (result.error() == null) {
      client.releaser.release(result.value(), DefaultClient.CLEANUP_MS);
    }
  }

  /** A call that has reached its timeout must not keep its caller any longer. */
  private void withdrawInBackground(Request<Grant> request) {
    callers.enter();
    client
        .context
        .threads()
        .execute(
            () -> {
              try {
                withdraw(request);
              } finally {
                callers.leave();
              }
            });
  }

  /** The deadline counts from the start of the attempt, so a long wait leaves little of the TTL. */
  private Grant refresh(Grant granted) {
    Grant grant = granted;
    try {
      for (int tries = 0; tries < 3 && grant.left() <= Grant.DUE; tries++) {
        grant = client.start(Api.renew(List.of(grant)), client.timeoutMs).await().get(0).get();
      }
      return grant;
    } catch (UnavailableException | OutcomeUnknownException | TooBusyException e) {
      throw new LeaseLostException(
          "the lease on " + grant.resource() + " was not renewed in time", e);
    }
  }

  /**
   * Seals and checks a lease, or else releases it. Returns false if the call should queue again.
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
      // A guard whose mark is above the cluster's tokens rejects a live lease, and the next too.
      boolean ended = !lease.isHeld() && !(e instanceof StaleTokenException);
      boolean wasLive = lease.discard();
      callers.checkCancelled();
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

  /** A node drops a waiter that it has not heard from, and reports that like a timeout. */
  private boolean cutShortBy(HighwaterException error) {
    return error instanceof LeaseHeldException && leftMs() > SLACK_MS;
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
