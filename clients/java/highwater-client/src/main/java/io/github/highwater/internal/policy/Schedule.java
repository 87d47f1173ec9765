package io.github.highwater.internal.policy;

import static java.lang.Math.max;
import static java.lang.Math.min;

import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;
import java.util.Optional;

/**
 * Decides when and where the attempts of one call are sent, but sends nothing itself. The code that
 * sends them calls {@link #start} whenever the time {@link #due} has come. It reports a success or
 * a final refusal to {@link #settled}, and any other result to {@link #failed}. If {@link #settled}
 * is never called, that code calls {@link #giveUp} once {@link #over} is true or the application
 * has stopped waiting.
 */
public final class Schedule {
  /** The time of something that does not happen, and the timeout of a call without one. */
  public static final double NEVER = Double.POSITIVE_INFINITY;

  /** The shortest that a delay gets when it is scaled down to fit a short timeout. */
  public static final double MIN_DELAY = 100;

  private static final double HEDGE_DELAY = 500;
  private static final double LONG_HEDGE_DELAY = 4000;
  private static final double MAX_HEDGE_DELAY = 8000;
  private static final double MIN_BACKOFF = 25;
  private static final double MAX_BACKOFF = 1000;
  // During a failover, nodes send a Retry-After of NODE_RETRY_AFTER. A call whose timeout is below
  // SHORT_TIMEOUT cannot afford that delay, and retries sooner.
  private static final double SHORT_TIMEOUT = 4000;
  private static final double NODE_RETRY_AFTER = 1000;
  // The longest Retry-After that a waiting acquire or a release obeys. After a longer pause, the
  // acquire could lose its position in the queue, and the release could run out of time for a
  // retry.
  private static final double BRIEF_RETRY_AFTER = 4000;
  // The smallest cluster that the client assumes. One or two configured endpoints may be load
  // balancers with more nodes behind them.
  private static final int MIN_NODES = 3;
  // How long a call keeps retrying after 401 responses, if its API key may still be accepted: by
  // another node, or once the key's file has been replaced.
  private static final double KEY_GRACE = 10_000;
  private static final double HOUR = 3_600_000;

  private final Health health;
  private final double began;
  private final CallKind kind;
  private final double timeout;
  private final double patience;
  private final List<Attempt> open = new ArrayList<>();
  private Attempt newest;
  private double due;
  private boolean failOver; // the next attempt goes to the next endpoint
  // Whether this call has failed over, so that the endpoint that responds becomes preferred.
  private boolean avoided;
  private boolean endedInDoubt;
  private boolean refused;

  // This group of fields tracks the failures since the call began, or since a node last confirmed
  // that the waiting acquire is queued.
  private double since;
  private int failovers;
  private int refusals; // the number of BUSY responses and 401s
  private final BitSet refusers = new BitSet(); // the endpoints that have sent a 401
  // Attempts up to this number began before the first 401, and may have used an old API key.
  private int oldKeyUntil;
  private double backoff;
  private double retryAfter; // the longest Retry-After in the current pass over the endpoints
  // Whether a failure in the current pass over the endpoints had a Retry-After of at most
  // BRIEF_RETRY_AFTER.
  private boolean brief;

  /**
   * Begins a call whose first attempt is due.
   *
   * @param timeout the call's time limit, including any wait
   * @param patience a longer delay before a second, concurrent attempt, for a call that is costly
   *     to execute twice, or 0
   */
  public Schedule(Health health, double now, CallKind kind, double timeout, double patience) {
    this.health = health;
    this.kind = kind;
    this.timeout = timeout;
    this.patience = patience;
    began = now;
    due = now;
    since = now;
    newest = new Attempt(0, health.preferred, now, false, false, false);
  }

  /**
   * Returns the time after which a waiting acquire is refreshed, which means sent to its node
   * again. Each refresh is a write, so the interval grows with the number of waiters.
   */
  public static double refreshInterval(int waiters) {
    return min(max(1000, 5.0 * waiters), 30_000);
  }

  public static double nextBackoff(double backoff) {
    return min(max(2 * backoff, MIN_BACKOFF), MAX_BACKOFF);
  }

  /**
   * Returns the attempt to send now, or nothing if that attempt is postponed. In both cases it sets
   * {@link #due} to the time at which to call this method again.
   *
   * @param waiters how many waiting acquires this client has in progress at the cluster
   */
  public Optional<Attempt> start(double now, int waiters) {
    int endpoint = newest.endpoint();
    boolean hedge = failOver && newestOpen();
    boolean hopeless = kind == CallKind.WRITE && timeout - (now - began) < health.sustained(now);
    if (failOver) {
      health.avoid(endpoint);
      avoided = true;
      if (hedge && (hopeless || (throttled(now) && now - newest.sent() < LONG_HEDGE_DELAY))) {
        failOverIn(now, MIN_DELAY);
        return Optional.empty();
      }
      failovers++;
      endpoint = (endpoint + 1) % health.endpoints;
    }
    boolean reconnect = failOver && failovers >= health.listed;
    newest = new Attempt(newest.number() + 1, endpoint, now, failOver, hedge, reconnect);
    open.add(newest);
    if (kind == CallKind.WRITE) {
      health.wrote(now, hopeless);
    }
    if (kind == CallKind.WAIT && newest.number() == 1) {
      refreshIn(now, min(refreshInterval(waiters), share(8)));
    } else {
      failOverIn(now, hedgeDelay(now));
    }
    return Optional.of(newest);
  }

  /** Ends the call, because an attempt has succeeded or has received a final refusal. */
  public void settled(double now, Attempt attempt) {
    if (avoided) {
      health.preferred = attempt.endpoint() % health.endpoints;
    }
    if (sampled()) {
      health.sample(now, attempt.sent());
    }
    health.refund();
  }

  /**
   * Records an attempt that got neither a success nor a final refusal, and schedules the next
   * attempt, if any.
   */
  public void failed(double now, Attempt attempt, Verdict verdict, int waiters) {
    Outcome outcome = verdict.outcome();
    boolean unauthenticated = outcome == Outcome.KEY_UNKNOWN || outcome == Outcome.KEY_REFUSED;
    open.removeIf(other -> other.number() == attempt.number());
    endedInDoubt |= outcome == Outcome.UNKNOWN || outcome == Outcome.QUEUED;
    retryAfter = max(retryAfter, verdict.retryAfter());
    brief |= verdict.retryAfter() <= BRIEF_RETRY_AFTER;
    if (outcome == Outcome.BUSY) {
      refusals++;
    } else if (unauthenticated) {
      refusers.set(attempt.endpoint());
      if (attempt.number() > oldKeyUntil) {
        refusals++;
      }
      oldKeyUntil = oldKeyUntil == 0 ? newest.number() : oldKeyUntil;
    }

    if (isFinal(now, outcome)) {
      due = NEVER;
      // End a read, or a waiting acquire whose API key was refused, without awaiting its other open
      // attempts. A read has no outcome to learn, and a waiter without a valid API key could not
      // renew its lease.
      boolean denied = outcome == Outcome.DENIED || unauthenticated;
      refused = kind == CallKind.READ || (kind == CallKind.WAIT && denied);
    } else if (outcome == Outcome.QUEUED) {
      refreshIn(
          now, newestOpen() ? refreshInterval(max(verdict.position(), waiters)) : MIN_BACKOFF);
    } else if (attempt.number() == newest.number()) {
      // Only the newest attempt's failure schedules a retry. An older attempt already has a
      // successor.
      failOverIn(now, (failovers + 1) % health.endpoints == 0 ? endRound(now) : 0);
    }
  }

  /**
   * Ends a call that got no final response, and charges its extra attempts to the client's retry
   * budget.
   */
  public void giveUp(double now) {
    health.charge(now, failovers);
  }

  /** Returns when the next attempt starts, or NEVER. */
  public double due() {
    return due;
  }

  /** Reports whether the call has failed. */
  public boolean over() {
    return refused || (open.isEmpty() && due == NEVER);
  }

  /**
   * Reports whether the latest failure ends the call at once, without awaiting other open attempts.
   * That can happen to a read, and to a waiting acquire whose API key was refused.
   */
  public boolean refused() {
    return refused;
  }

  /** Reports whether some attempt may have been applied, or may yet be. */
  public boolean inDoubt() {
    return kind != CallKind.READ && (endedInDoubt || !open.isEmpty());
  }

  /** Reports whether an attempt that has ended may have been applied. */
  public boolean endedInDoubt() {
    return endedInDoubt;
  }

  private double hedgeDelay(double now) {
    // Until most endpoints have an open attempt, send another after at most an eighth of the
    // timeout. That leaves time for several attempts, which are needed because a load balancer may
    // pick the failed node more than once.
    double delay =
        reachedMajority() ? share(3) : min(max(HEDGE_DELAY, (now - since) / 2), share(8));
    delay = max(min(delay, LONG_HEDGE_DELAY), patience);
    // Allow for the cluster's latency before sending another attempt. Most calls use the recent
    // peak. A renewal or a waiting acquire uses the latency only if successive writes were slow, so
    // that one slow response does not delay its failover.
    boolean urgent = kind == CallKind.RENEWAL || kind == CallKind.WAIT;
    double latency = urgent ? health.sustained(now) : health.latency(now);
    if (newest.number() == 1 && sampled() && health.recheck(now)) {
      latency = 0;
    }
    return min(max(delay, min(2 * latency, MAX_HEDGE_DELAY)), share(2));
  }

  /**
   * Reports whether every endpoint has been tried, and most configured endpoints have an open
   * attempt. Any majority of a working cluster includes a healthy node, so further attempts would
   * gain little. This is false with one or two configured endpoints, which may be load balancers.
   */
  private boolean reachedMajority() {
    var reached = open.stream().mapToInt(Attempt::endpoint).filter(each -> each < health.listed);
    return health.listed >= MIN_NODES
        && failovers + 1 >= health.endpoints
        && 2 * reached.distinct().count() > health.listed;
  }

  /** Reports whether no attempt should follow one with this outcome. */
  private boolean isFinal(double now, Outcome outcome) {
    boolean waits = kind == CallKind.WAIT;
    return switch (outcome) {
      case REJECTED, DENIED -> true;
      // Retry a busy response if another attempt may have been applied, to learn its outcome. A
      // waiting acquire also tries the other nodes, because the limit on waits is per node.
      case BUSY -> !inDoubt() && (!waits || refusals >= max(health.endpoints, MIN_NODES));
      case KEY_UNKNOWN, KEY_REFUSED -> {
        // Whether every endpoint has had an attempt since the first 401. The first 401 itself does
        // not count, because an API key from a file is read again after it, and may have changed.
        boolean triedAll = refusals > health.endpoints;
        // If only a minority of the endpoints has sent a 401, keep trying. The others may accept
        // the API key, but be unable to respond while they elect a leader.
        boolean minority = 2 * refusers.cardinality() < health.endpoints;
        boolean awaitsFile = outcome == Outcome.KEY_REFUSED && waits && inDoubt();
        boolean mayBeQueued = waits && open.stream().anyMatch(a -> !refusers.get(a.endpoint()));
        boolean inGrace = (minority || awaitsFile || mayBeQueued) && now - since < KEY_GRACE;
        yield triedAll && !inGrace;
      }
      default -> false;
    };
  }

  /**
   * Returns the pause before the endpoints are tried again after each has failed, and increases the
   * backoff.
   */
  private double endRound(double now) {
    double random = health.random.getAsDouble();
    double limit = min(share(8), HOUR) * (1 - random / 4);
    double own =
        throttled(now) ? MAX_BACKOFF * (0.5 + random) : min(backoff * (0.5 + random), limit);
    boolean capped = brief || kind == CallKind.WAIT || kind == CallKind.RELEASE;
    double asked = (capped ? min(retryAfter, BRIEF_RETRY_AFTER) : retryAfter) * (1 + random / 4);
    if (kind == CallKind.RENEWAL || (timeout < SHORT_TIMEOUT && retryAfter <= NODE_RETRY_AFTER)) {
      asked = min(asked, limit);
    }
    retryAfter = 0;
    brief = false;
    backoff = nextBackoff(backoff);
    return max(own, asked);
  }

  private boolean throttled(double now) {
    return health.budget(now) == 0 && (kind == CallKind.READ || kind == CallKind.WRITE);
  }

  /** Reports whether the call's duration measures the cluster's latency for writes. */
  private boolean sampled() {
    return kind != CallKind.READ && kind != CallKind.WAIT;
  }

  private boolean newestOpen() {
    return !open.isEmpty() && open.getLast().number() == newest.number();
  }

  /** Returns one nth of the timeout. */
  private double share(int n) {
    return max(timeout / n, MIN_DELAY);
  }

  private void failOverIn(double now, double delay) {
    due = now + delay;
    failOver = true;
    if (failovers + 1 >= health.endpoints && due - began >= timeout) {
      due = NEVER;
    }
  }

  /**
   * Schedules a waiting acquire to be resent to the same node after the delay. When a working node
   * gets the new attempt, it responds to the previous attempt with "still queued" (QUEUED). A
   * missing response therefore reveals a frozen node.
   */
  private void refreshIn(double now, double delay) {
    due = now + delay;
    since = due;
    failOver = false;
    failovers = 0;
    refusals = 0;
    refusers.clear();
    oldKeyUntil = 0;
    backoff = 0;
    retryAfter = 0;
    brief = false;
  }
}
