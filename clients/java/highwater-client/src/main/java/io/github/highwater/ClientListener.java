package io.github.highwater;

/** Receives signs of trouble, for logs and metrics. */
@FunctionalInterface
public interface ClientListener {
  /**
   * Receives events in order, on a thread that does not renew leases. Blocking delays only later
   * events, of which the newest 4,096 are kept. The first exception is logged.
   */
  void onEvent(ClientEvent event);
}
