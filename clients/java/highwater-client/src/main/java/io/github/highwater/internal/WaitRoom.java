package io.github.highwater.internal;

import io.github.highwater.internal.policy.Schedule;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;

/**
 * Limits how many of a client's waiting acquires are in the cluster's queues at once. The others
 * wait here, in order of arrival for each resource or pool. A "place" is the permission to queue at
 * the cluster. Thread-safe.
 */
final class WaitRoom {
  // The most waits at the cluster for one resource. Each costs a connection, and a write per
  // second.
  private static final int MAX_PER_NAME = 32;

  /** What a waiting acquire does next. */
  enum Turn {
    WAIT_HERE,
    /**
     * Try the acquire without a wait, at intervals. Acquires for other resources fill the client's
     * limit on waiting acquires, so this acquire cannot queue, but its resource may be free.
     */
    POLL,
    WAIT_AT_CLUSTER
  }

  /** The waiting acquires for one resource or pool. */
  private static final class Line {
    final String key;
    final Set<Ticket> waiting = new LinkedHashSet<>();
    int admitted;

    Line(String key) {
      this.key = key;
    }
  }

  /** A waiting acquire's position in the client's local queue for its resource or pool. */
  static final class Ticket {
    private final Line line;
    private boolean admitted;
    private Promise<Boolean> changed;

    private Ticket(Line line) {
      this.line = line;
    }

    private void wake() {
      if (changed != null) {
        changed.complete(true);
      }
    }
  }

  private final int places;
  private final Map<String, Line> lines = new HashMap<>();
  // The per-resource queues whose oldest acquire may join the cluster's queue as soon as the limit
  // on waiting acquires allows, in round-robin order.
  private final Set<Line> next = new LinkedHashSet<>();
  private int admitted;

  WaitRoom(int places) {
    this.places = places;
  }

  /**
   * Adds a waiting acquire to the client's local queue for the resource or pool that {@code key}
   * identifies, and returns its ticket. The caller must call {@link #leave}.
   */
  synchronized Ticket enter(String key) {
    Ticket ticket = new Ticket(lines.computeIfAbsent(key, Line::new));
    ticket.line.waiting.add(ticket);
    update(ticket.line);
    return ticket;
  }

  /**
   * Returns what the ticket's waiting acquire should do now. Completes {@code changed} when the
   * result may be different.
   */
  synchronized Turn turn(Ticket ticket, Promise<Boolean> changed) {
    ticket.changed = changed;
    if (ticket.admitted) {
      return Turn.WAIT_AT_CLUSTER;
    }
    return ticket.line.admitted == 0 && first(ticket.line.waiting) == ticket
        ? Turn.POLL
        : Turn.WAIT_HERE;
  }

  synchronized double pollIntervalMs() {
    return Schedule.refreshInterval(next.size());
  }

  synchronized void leave(Ticket ticket) {
    Line line = ticket.line;
    boolean wasFirst = turn(ticket, null) != Turn.WAIT_HERE;
    line.waiting.remove(ticket);
    if (ticket.admitted) {
      line.admitted--;
      admitted--;
    }
    update(line);
    if (line.admitted == 0 && line.waiting.isEmpty()) {
      lines.remove(line.key);
    } else if (line.admitted == 0 && wasFirst) {
      // No acquire for this resource is at the cluster now, so wake the oldest one to start
      // polling.
      first(line.waiting).wake();
    }
  }

  /**
   * Lets locally queued acquires join the cluster's queues until the limit on waiting acquires is
   * reached. Call it after an acquire has entered or left one resource's local queue.
   */
  private void update(Line changed) {
    updateNext(changed);
    while (admitted < places && !next.isEmpty()) {
      Line line = first(next);
      Ticket ticket = first(line.waiting);
      line.waiting.remove(ticket);
      line.admitted++;
      admitted++;
      ticket.admitted = true;
      ticket.wake();
      next.remove(line);
      updateNext(line);
    }
  }

  private void updateNext(Line line) {
    // A quarter of the limit on waiting acquires is reserved for resources that have no acquire
    // queued at the cluster yet. Otherwise a few contended resources would use it all, and the
    // acquires for all others would have to poll.
    boolean mayGrow = line.admitted < MAX_PER_NAME && admitted < 0.75 * places;
    if (!line.waiting.isEmpty() && (mayGrow || line.admitted == 0)) {
      next.add(line);
    } else {
      next.remove(line);
    }
  }

  private static <T> T first(Set<T> set) {
    return set.iterator().next();
  }
}
