package io.github.highwater.internal;

import io.github.highwater.HighwaterException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.UnavailableException;
import io.github.highwater.internal.net.Exchange;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.policy.Attempt;
import io.github.highwater.internal.policy.CallKind;
import io.github.highwater.internal.policy.Outcome;
import io.github.highwater.internal.policy.Schedule;
import io.github.highwater.internal.policy.Verdict;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * Runs the attempts of one request on its Schedule. It adds queueing, timers, errors and events.
 */
final class Call<T> {
  // An attempt's time limit. It is longer than a node takes to report an unknown outcome.
  static final double MAX_ATTEMPT_MS = 16_000;
  // The time limit of a waiting acquire's attempt. It is longer than a node keeps the request open.
  private static final double MAX_WAIT_ATTEMPT_MS = 75_000;
  private static final int MAX_OPEN_WAITING = 4;
  // How long a waiting acquire counts toward the limit on concurrent calls. It stops counting
  // although it still waits, so the limit only slows down a burst of new waits.
  private static final double WAIT_PLACE_MS = 200;
  private static final double REFRESH_GRACE_MS = 5000;

  private record Open(Exchange exchange, Loop.Timer limit) {}

  private final Cluster cluster;
  private final Loop loop;
  private final Lane lane;
  private final Request<T> request;
  private final Consumer<Result<T>> done;
  private final boolean waits;
  private final double began = Loop.now();
  private final double limitMs;
  private final Loop.Timer deadline;
  private final Loop.Timer nextAttempt;
  private final Loop.Timer leaveLane;
  private final Runnable inTurn;
  // The open attempts by number, oldest first.
  private final Map<Integer, Open> open = new LinkedHashMap<>();

  private Schedule schedule; // null until the call leaves the client's queue
  private boolean started;
  private boolean ended;
  private int firstEndpoint;
  // The position in the resource's queue, or 0 until a node has confirmed that the acquire is
  // queued.
  private int position;
  private HighwaterException latest;
  private HighwaterException best; // the error to report: a node's is preferred to a network error

  Call(Cluster cluster, Lane lane, Request<T> request, double timeoutMs, Consumer<Result<T>> done) {
    this.cluster = cluster;
    this.lane = lane;
    this.request = request;
    this.done = done;
    loop = cluster.context.loop();
    waits = request.kind() == CallKind.WAIT;
    limitMs = request.waitMs() + timeoutMs;
    deadline = loop.timer(this::cancel);
    nextAttempt = loop.timer(this::start);
    inTurn = this::startNow;
    leaveLane = loop.timer(() -> lane.leave(this));
  }

  void enqueue() {
    if (waits) {
      cluster.waits++;
    }
    deadline.set(limitMs);
    lane.enter(this);
  }

  /**
   * Starts the call, unless too little time is left. The {@link Lane} calls this on admitting it.
   */
  void begin() {
    double now = Loop.now();
    double queuedMs = Math.floor(now - began);
    double leftMs = limitMs - queuedMs;
    if (leftMs <= 0
        || (request.kind() == CallKind.WRITE && !cluster.health.admit(now, queuedMs, leftMs))) {
      // Fail through the timer. Ending the call here would recursively begin every queued call.
      deadline.set(0);
      return;
    }
    if (waits) {
      leaveLane.set(WAIT_PLACE_MS);
    }
    schedule = new Schedule(cluster.health, now, request.kind(), leftMs, 0);
    start();
  }

  /** Ends the call as its timeout would, and closes its attempts. */
  void cancel() {
    if (ended) {
      disconnect();
    } else {
      giveUp(explain());
    }
  }

  private void start() {
    if (!open.isEmpty() && !cluster.canSpareFile(request.kind())) {
      nextAttempt.set(Schedule.MIN_DELAY);
    } else if (waits) {
      cluster.pacer.enter(inTurn, started);
    } else {
      startNow();
    }
  }

  private void startNow() {
    if (started) {
      cluster.updateRoutes();
    }
    started = true;
    Optional<Attempt> attempt = schedule.start(Loop.now(), cluster.waits);
    nextAttempt.set(schedule.due() - Loop.now());
    attempt.ifPresent(this::send);
  }

  private void send(Attempt attempt) {
    if (attempt.number() == 1) {
      firstEndpoint = attempt.endpoint();
    }
    if (attempt.retry()) {
      cluster
          .context
          .events()
          .retry(cluster.transport.url(attempt), attempt.hedge() ? null : latest);
    }
    Exchange exchange =
        cluster.transport.send(request, attempt, waitMs(attempt), reply -> replied(attempt, reply));
    Loop.Timer limit = loop.timer(exchange::timeOut);
    limit.set(waits ? MAX_WAIT_ATTEMPT_MS : MAX_ATTEMPT_MS);
    open.put(attempt.number(), new Open(exchange, limit));
    if (!waits) {
      cluster.openAttempts++;
    } else if (open.size() > MAX_OPEN_WAITING) {
      // At the limit of open attempts, end the second oldest. The oldest stays open, in case the
      // cluster is only slow.
      List.copyOf(open.values()).get(1).exchange().timeOut();
    }
  }

  /**
   * Returns the wait that an attempt asks the node for. Each attempt resets the waiter's deadline
   * at the node. If the client is certain to resend the acquire, the wait is short, and ends soon
   * after that resend is due. The node then drops the waiter of a frozen process, which keeps its
   * connection open and would otherwise be granted the lease and block the queue for a TTL.
   */
  private long waitMs(Attempt attempt) {
    double leftMs = Math.max(request.waitMs() - Math.floor(attempt.sent() - began), 0);
    if (attempt.number() > 1 && position == 0) {
      return Math.min((long) leftMs, Validate.MAX_MS);
    }
    double interval = Schedule.refreshInterval(Math.max(position, cluster.waits));
    return (long) Math.min(leftMs, 2 * interval + REFRESH_GRACE_MS);
  }

  private void replied(Attempt attempt, Reply<T> reply) {
    close(open.remove(attempt.number()));
    if (ended) {
      return;
    }
    if (reply.verdict().outcome() != Outcome.DECIDED) {
      failed(attempt, reply.verdict(), reply.result().error());
      return;
    }
    schedule.settled(Loop.now(), attempt);
    if (attempt.endpoint() != firstEndpoint) {
      cluster.context.events().failover(cluster.transport.url(attempt));
    }
    end(reply.result());
  }

  private void failed(Attempt attempt, Verdict verdict, HighwaterException error) {
    latest = error;
    if (verdict.outcome() == Outcome.QUEUED) {
      position = Math.max(verdict.position(), 1);
    } else if (best == null
        || error.getCause() instanceof Problem
        || !(best.getCause() instanceof Problem)) {
      best = error; // a node's explanation beats a network error
    }
    cluster.updateRoutes();
    schedule.failed(Loop.now(), attempt, verdict, cluster.waits);
    if (schedule.over()) {
      giveUp(schedule.refused() ? error : explain());
    } else {
      cluster.pacer.leave(inTurn);
      nextAttempt.set(schedule.due() - Loop.now());
    }
  }

  /** Returns the error of a call that ended without a success or a final refusal. */
  private HighwaterException explain() {
    if (schedule == null) {
      return new UnavailableException(
          "the request was not sent: the cluster is too slow to respond in time", null);
    }
    HighwaterException cause =
        best != null ? best : new UnavailableException("no node responded in time", null);
    boolean sent =
        schedule.endedInDoubt() || open.values().stream().anyMatch(one -> one.exchange().sent());
    if (sent && schedule.inDoubt()) {
      return new OutcomeUnknownException(
          "the request may have been applied: " + cause.getMessage(), cause);
    }
    return cause instanceof OutcomeUnknownException
        ? new UnavailableException(cause.getMessage(), cause)
        : cause;
  }

  private void giveUp(HighwaterException error) {
    if (schedule != null) {
      schedule.giveUp(Loop.now());
    }
    end(Result.failed(error));
  }

  private void end(Result<T> result) {
    ended = true;
    deadline.cancel();
    nextAttempt.cancel();
    leaveLane.cancel();
    cluster.pacer.leave(inTurn);
    if (waits) {
      cluster.waits--;
    }
    if (waits && result.error() == null) {
      // Leave the granted acquire's other attempts open. Closing them could lose the lease, because
      // a node releases the grant of a waiter that disconnects.
      open.values().forEach(one -> one.limit().cancel());
    } else {
      disconnect();
    }
    done.accept(result);
    lane.leave(this);
  }

  private void disconnect() {
    open.values().forEach(this::close);
    open.clear();
  }

  private void close(Open attempt) {
    attempt.limit().cancel();
    attempt.exchange().abandon();
    if (!waits) {
      cluster.openAttempts--;
    }
  }
}
