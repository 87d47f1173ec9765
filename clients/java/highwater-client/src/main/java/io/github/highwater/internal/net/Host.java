package io.github.highwater.internal.net;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * Remembers a name's addresses, so that a slow or failed resolver delays only the first contact.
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

  /** Starts a lookup, unless one is running or the address cannot change. */
  public void refresh() {
    if (resolving || (!addresses.isEmpty() && LITERAL.matcher(name).matches())) {
      return;
    }
    Loop.Timer grace =
        loop.timer(
            () -> {
              overdue = true;
              wake();
            });
    threads.execute(
        () -> {
          List<InetAddress> found = lookUp();
          loop.execute(() -> resolved(found, grace));
        });
    resolving = true;
    if (!addresses.isEmpty()) {
      grace.set(GRACE_MS);
    }
  }

  /** Runs an action once {@link #addresses} is as fresh as it is worth waiting for. */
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

  List<InetAddress> addresses() {
    return addresses;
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
      addresses = found;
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
