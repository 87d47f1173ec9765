package io.github.highwater.internal;

import io.github.highwater.ClientEvent;
import io.github.highwater.ClientEvent.Kind;
import io.github.highwater.ClientListener;
import io.github.highwater.HighwaterException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.internal.net.Mailbox;
import io.github.highwater.internal.net.Threads;
import java.time.Duration;

/**
 * Calls the listener and the leases' loss actions, on threads separate from the I/O loop and from
 * each other.
 */
public final class Events {
  private static final int MAX_QUEUED = 4096;

  private final Threads threads;
  private final ClientListener listener;
  private final Mailbox<ClientEvent> events;
  private final Mailbox<Runnable> lossActions;
  private boolean warned;

  Events(Threads threads, ClientListener listener) {
    this.threads = threads;
    this.listener = listener;
    events = new Mailbox<>(threads, MAX_QUEUED, this::deliver);
    lossActions = new Mailbox<>(threads, Integer.MAX_VALUE, (action, dropped) -> run(action));
  }

  void retry(String endpoint, HighwaterException cause) {
    emit(new ClientEvent(Kind.RETRY, endpoint, null, 0, null, cause, 0));
  }

  void failover(String endpoint) {
    emit(new ClientEvent(Kind.FAILOVER, endpoint, null, 0, null, null, 0));
  }

  void lateRenewal(Grant grant) {
    Duration left = Duration.ofMillis((long) (grant.left() * grant.ttlMs()));
    emit(new ClientEvent(Kind.LATE_RENEWAL, null, grant.resource(), grant.token(), left, null, 0));
  }

  void loss(Grant grant, LeaseLostException cause) {
    emit(new ClientEvent(Kind.LOSS, null, grant.resource(), grant.token(), null, cause, 0));
  }

  void runLossAction(Runnable action) {
    lossActions.post(action);
  }

  private void emit(ClientEvent event) {
    if (listener != null) {
      events.post(event);
    }
  }

  private void deliver(ClientEvent e, long dropped) {
    try {
      listener.onEvent(
          new ClientEvent(
              e.kind(), e.endpoint(), e.resource(), e.token(), e.remaining(), e.cause(), dropped));
    } catch (Throwable failure) {
      if (!warned) {
        warned = true;
        threads.warn("the listener failed (reported once)", failure);
      }
    }
  }

  private void run(Runnable action) {
    try {
      action.run();
    } catch (Throwable failure) {
      threads.warn("an onLoss action failed", failure);
    }
  }
}
