package io.github.highwater.testing;

import io.github.highwater.Client;
import io.github.highwater.ClientListener;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseInfo;
import io.github.highwater.LeasedWork;
import io.github.highwater.Range;
import io.github.highwater.internal.Api;
import io.github.highwater.internal.Context;
import io.github.highwater.internal.DefaultClient;
import io.github.highwater.internal.Grant;
import io.github.highwater.internal.HeldLease;
import io.github.highwater.internal.Json;
import io.github.highwater.internal.Problem;
import io.github.highwater.internal.Promise;
import io.github.highwater.internal.Result;
import io.github.highwater.internal.Run;
import io.github.highwater.internal.Stopwatch;
import io.github.highwater.internal.Validate;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * A client for tests, with its own empty cluster in memory. It needs no server.
 *
 * <pre>{@code
 * try (TestClient client = new TestClient()) {
 *   Lease lease = client.hold("invoices/B-1042", HoldOptions.noWait());
 *   Lease successor = client.takeOver("invoices/B-1042");
 *   assertThrows(LeaseLostException.class, lease::check);
 * }
 * }</pre>
 *
 * <p>Everything above the network is the real client's code. Tokens exceed those of earlier runs,
 * so tests can reuse a guarded database.
 */
public final class TestClient implements Client {
  private final Context context;
  private final MemoryCluster cluster;
  private final DefaultClient client;
  // The leases that takeOver has returned, by resource. Used only on the I/O loop's thread.
  private final Map<String, HeldLease> rivals = new HashMap<>();

  /** Creates a client whose default holder is "test". */
  public TestClient() {
    this(null);
  }

  /** Creates a client that reports lost leases to a listener. */
  public TestClient(ClientListener listener) {
    context = Context.start(listener);
    cluster = new MemoryCluster(context.loop());
    client = new DefaultClient(context, cluster, Duration.ofSeconds(10), "test");
  }

  /**
   * Ends a lease as if its TTL had passed, and tells its holder at once. A minimum hold continues.
   *
   * @throws HighwaterException with the code {@code not-held} if there is no lease
   */
  public void expire(String resource) {
    Validate.name("resource", resource);
    onLoop(() -> tell(resource, cluster.expire(resource), "expired"));
  }

  /**
   * Ends a resource's lease and minimum hold, and tells its holder at once. The first waiter then
   * gets the resource.
   *
   * @throws HighwaterException with the code {@code not-held} if the resource has neither
   */
  public void revoke(String resource) {
    Validate.name("resource", resource);
    onLoop(() -> tell(resource, cluster.revoke(resource), "revoked"));
  }

  /**
   * Revokes a resource's lease, if it has one, and grants it to the holder "rival" ahead of any
   * waiters. The rival's lease works with guards. It has a slot if its name has the form POOL/N.
   */
  public Lease takeOver(String resource) {
    Validate.name("resource", resource);
    return fromLoop(() -> {
      long ttl = Validate.MAX_MS;
      long token =
          Json.integer(cluster.grant(resource, Map.of("holder", "rival", "ttl_ms", ttl)), "token");
      tell(resource, token - 1, "revoked");
      Grant grant =
          new Grant(resource, "rival", token, Api.slot(resource), ttl, ttl, Stopwatch.start());
      HeldLease rival =
          new HeldLease(
              grant,
              context.events(),
              (lease, wasHeld) -> {
                context.loop().execute(() -> cluster.release(resource, token));
                return wasHeld;
              });
      rivals.put(resource, rival);
      return rival;
    });
  }

  @Override
  public Lease hold(String name, HoldOptions options) {
    HeldLease lease = client.hold(name, options);
    // The lease may have been revoked just after the grant, before the client had registered it, so
    // that the revocation did not reach its holder. Report such a revocation now.
    onLoop(() -> {
      if (!cluster.holds(lease.resource(), lease.token())) {
        tell(lease.resource(), lease.token(), "revoked");
      }
    });
    return lease;
  }

  @Override
  public <E extends Exception> boolean runOnce(
      String name, String run, HoldOptions options, LeasedWork<E> work) throws E {
    return new Run(client, name, run, options).complete(this::hold, work);
  }

  @Override
  public long reserve(String name, Duration ttl, String holder, Map<String, ?> metadata) {
    return client.reserve(name, ttl, holder, metadata);
  }

  @Override
  public void release(String name, long token) {
    client.release(name, token);
  }

  @Override
  public Optional<LeaseInfo> get(String name) {
    return client.get(name);
  }

  @Override
  public Range nextRange(String sequence, int count) {
    return client.nextRange(sequence, count);
  }

  @Override
  public void ensureSequence(String name, long above) {
    client.ensureSequence(name, above);
  }

  @Override
  public void ping(Duration timeout) {
    client.ping(timeout);
  }

  @Override
  public int heldLeases() {
    return client.heldLeases();
  }

  /** Closes the client without waiting for open leases, since the cluster ends with it. */
  @Override
  public void close() {
    client.close(0);
  }

  /**
   * Tells the resource's holders, up to the given token, that their leases have ended, as their
   * next renewal would.
   */
  private void tell(String resource, long token, String reason) {
    Stream.concat(client.leases().stream(), rivals.values().stream())
        .filter(lease -> lease.resource().equals(resource) && lease.token() <= token)
        .forEach(lease -> lease.renewed(Result.failed(Problem.toException(Refusals.lost(reason)))));
  }

  private void onLoop(Runnable action) {
    fromLoop(() -> {
      action.run();
      return null;
    });
  }

  private <T> T fromLoop(Supplier<T> action) {
    Promise<Result<T>> result = new Promise<>();
    context
        .loop()
        .execute(() -> {
          try {
            result.complete(Result.of(action.get()));
          } catch (HighwaterException e) {
            result.complete(Result.failed(e));
          }
        });
    return context.callers().join(result).get();
  }
}
