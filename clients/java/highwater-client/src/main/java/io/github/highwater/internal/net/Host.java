package io.github.highwater.internal.net;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * Remembers a name's addresses, so that a slow or failed resolver delays only the first contact.
 * Each address has a slot, numbered from 0, which it keeps while other addresses come and go.
 */
public final class Host {
  // How long a lookup may delay the use of known addresses.
  private static final double GRACE_MS = 50;
  private static final Pattern LITERAL = Pattern.compile("[0-9.]+|.*:.*");

  private final Loop loop;
  private final Threads threads;
  private final String name;
  private final Set<Runnable> waiting = new LinkedHashSet<>();
  private List<InetAddress> addresses = List.of();
  private boolean resolving;
  private boolean overdue;

  public Host(Loop loop, Threads threads, String name) {
    this.loop = loop;
    this.threads = threads;
    this.name = name;
  }

  /** Starts a lookup, unless a lookup is running or the address cannot change. */
  public void refresh() {
    if (resolving || (!addresses.isEmpty() && LITERAL.matcher(name).matches())) {
      return;
    }
    Loop.Timer grace =
        loop.timer(() -> {
          overdue = true;
          wake();
        });
    threads.execute(() -> {
      List<InetAddress> found = lookUp();
      loop.execute(() -> resolved(found, grace));
    });
    resolving = true;
    if (!addresses.isEmpty()) {
      grace.set(GRACE_MS);
    }
  }

  /**
   * Runs an action once the name has been looked up. If an earlier lookup has found addresses and
   * the new lookup takes longer than GRACE_MS, the action runs then, with the earlier addresses.
   */
  void whenResolved(Runnable action) {
    waiting.add(action);
    refresh();
    if (!resolving || overdue) {
      wake();
    }
  }

  void cancel(Runnable action) {
    waiting.remove(action);
  }

  /** Returns the number of known addresses, but at least 1. */
  public int slots() {
    return Math.max(addresses.size(), 1);
  }

  /**
   * Returns the name's addresses in the order to try them, beginning with the address at index
   * {@code slot}. A failover uses the next higher index. The other addresses therefore follow in
   * descending order, so that this connection and the failover do not fall back to the same node.
   */
  List<InetAddress> addresses(int slot) {
    List<InetAddress> ordered = new ArrayList<>(addresses);
    Collections.rotate(ordered, -slot - 1);
    Collections.reverse(ordered);
    return ordered;
  }

  /**
   * Removes duplicates from the results of a lookup, and orders them so that each address that is
   * also in {@code old} keeps its index, where possible.
   */
  static List<InetAddress> keepSlots(List<InetAddress> old, List<InetAddress> found) {
    List<InetAddress> slots = new ArrayList<>(new LinkedHashSet<>(found));
    for (int slot = 0; slot < Math.min(old.size(), slots.size()); slot++) {
      int index = slots.indexOf(old.get(slot));
      if (index >= 0) {
        Collections.swap(slots, slot, index);
      }
    }
    return slots;
  }

  private List<InetAddress> lookUp() {
    try {
      return List.of(InetAddress.getAllByName(name));
    } catch (UnknownHostException | RuntimeException e) {
      return List.of();
    }
  }

  private void resolved(List<InetAddress> found, Loop.Timer grace) {
    grace.cancel();
    resolving = false;
    overdue = false;
    if (!found.isEmpty()) {
      addresses = keepSlots(addresses, found);
    }
    wake();
  }

  private void wake() {
    for (Runnable action : List.copyOf(waiting)) {
      if (waiting.remove(action)) {
        action.run();
      }
    }
  }
}
