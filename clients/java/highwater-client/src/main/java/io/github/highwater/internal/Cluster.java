package io.github.highwater.internal;

import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.net.Tls;
import io.github.highwater.internal.policy.CallKind;
import io.github.highwater.internal.policy.Health;
import java.util.List;
import java.util.function.Consumer;

/** Sends requests to real nodes, and has the state that their calls share. */
public final class Cluster implements Sender {
  // The most concurrent calls in a Lane: among ordinary calls, or among withdrawals of acquires.
  private static final int PLACES = 32;
  // Replaces PLACES while several writes in succession have had slow responses (Health.sustained).
  // It is higher, because a slow disk commits many writes in the same time as a few.
  private static final int PLACES_WHILE_SLOW = 128;

  final Context context;
  final Transport transport;
  final Health health;
  final Pacer pacer;
  int waits;
  // The number of open attempts, except those of waiting acquires, whose file descriptors are
  // limited separately.
  int openAttempts;

  private final Routes routes;
  private final int maxPlaces = FileLimit.share(16);
  private final Lane ordinary = new Lane(this::places);
  private final Lane withdrawals = new Lane(this::places);
  private final Lane unpaced = new Lane(() -> Integer.MAX_VALUE);

  public Cluster(Context context, List<Endpoint> endpoints, ApiKey key, Tls tls) {
    this.context = context;
    routes = new Routes(context, endpoints, tls);
    transport = new Transport(context, routes, key);
    health = new Health(endpoints.size(), Math::random);
    pacer = new Pacer(context.loop());
  }

  @Override
  public <T> Runnable send(Request<T> request, double timeoutMs, Consumer<Result<T>> done) {
    // Choose the Lane that limits how many calls of this kind are in progress. Renewals and
    // releases need no limit, because batching keeps them few. A RELEASE with an idempotency key is
    // a withdrawal, which undoes an acquire that may have been applied. It resends that acquire,
    // and cannot be batched, so withdrawals have a limit of their own.
    Lane lane =
        switch (request.kind()) {
          case RENEWAL -> unpaced;
          case RELEASE -> request.idempotencyKey() == null ? unpaced : withdrawals;
          default -> ordinary;
        };
    Call<T> call = new Call<>(this, lane, request, timeoutMs, done);
    call.enqueue();
    return call::cancel;
  }

  /** Lets calls fail over among the addresses that the latest name lookups have found. */
  void updateRoutes() {
    health.resize(routes.update());
  }

  /**
   * Reports whether a call that has an open attempt may use a file descriptor for another attempt.
   */
  boolean canSpareFile(CallKind kind) {
    return switch (kind) {
      case RENEWAL, WAIT -> true;
      case RELEASE -> openAttempts < 6 * maxPlaces;
      default -> openAttempts < 3 * maxPlaces;
    };
  }

  private int places() {
    return Math.min(health.sustained(Loop.now()) > 0 ? PLACES_WHILE_SLOW : PLACES, maxPlaces);
  }
}
