package io.github.highwater.internal;

import io.github.highwater.internal.policy.Schedule;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;

/**
 * Decides which of a client's waits are at the cluster. The others wait here, in order of arrival
 * for each name. Thread-safe.
 */
final class WaitRoom {
  // Each wait at the cluster costs a connection, and a write per second.
  private static final int MAX_PER_NAME = 32;

  /** What a wait does next. */
  enum Turn {
    WAIT_HERE,
    /**
     * Ask without queueing: other names have taken all places, but this wait's resource may be
     * free.
     */
    POLL,
    WAIT_AT_CLUSTER
  }

  /** The waits that compete for the same resources. */
  private static final class Line {
    final String key;
    final Set<Ticket> waiting = new LinkedHashSet<>();
    int admitted;

    Line(String key) {
      this.key = key;
    }
  }

  /** One wait. */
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
  // The lines that lack only a free place, in the order in which they get places.
  private final Set<Line> next = new LinkedHashSet<>();
  private int admitted;

  WaitRoom(int places) {
    this.places = places;
  }

  /** Adds a wait to the end of its line. The caller must call {@link #leave}. */
  synchronized Ticket enter(String key) {
    Ticket ticket = new Ticket(lines.computeIfAbsent(key, Line::new));
    ticket.line.waiting.add(ticket);
    update(ticket.line);
    return ticket;
  }

  /** Returns what the wait does now, and completes the promise when that may have changed. */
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
      first(line.waiting).wake(); // the new first wait must poll now
    }
  }

  /** Gives out the free places after a change to a line. */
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
    // A quarter of the places is kept for names that have none, so that a few long lines cannot
    // take all places.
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
