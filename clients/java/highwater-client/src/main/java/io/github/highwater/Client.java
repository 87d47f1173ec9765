package io.github.highwater;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;

/**
 * A client of one cluster. It is thread-safe and connects on first use; share one per process.
 *
 * <pre>{@code
 * try (Client client = Client.builder().endpoints("http://127.0.0.1:8400").build();
 *     Lease lease = client.hold("invoices/B-1042", HoldOptions.waiting(Duration.ofMinutes(1)))) {
 *   settle(lease.token());
 * }
 * }</pre>
 *
 * <p>Calls block, and retry on other nodes until the timeout. Then they throw {@link
 * UnavailableException} or {@link OutcomeUnknownException}. An interrupt cancels a call with {@link
 * CancelledException}. Later versions may add methods to this interface.
 */
public interface Client extends AutoCloseable {
  /** Returns a builder whose defaults come from the {@code HIGHWATER_*} environment variables. */
  static ClientBuilder builder() {
    return new ClientBuilder(System.getenv());
  }

  /**
   * Acquires a lease, and renews it until it is closed. If a grant ends before it can be returned,
   * the call queues again for the time that is left.
   *
   * @param name a resource or pool; {@link Names#segment} makes any text fit for a name
   * @throws LeaseHeldException if the resource is still taken after the wait
   */
  Lease hold(String name, HoldOptions options);

  /** Like {@link #hold}, but returns nothing if the resource is taken. An outage still throws. */
  default Optional<Lease> tryHold(String name, HoldOptions options) {
    try {
      return Optional.of(hold(name, options));
    } catch (LeaseHeldException e) {
      return Optional.empty();
    }
  }

  /**
   * Calls the work under a lease, unless the run has already succeeded, and returns whether it was
   * called.
   *
   * <p>Every host calls this with the same run. They take turns until the work returns on one of
   * them, with its lease held and its thread not interrupted. A success leaves the lease {@code
   * NAME/.done/RUN} for 24 hours, as {@code highwater lock --once} does. If the success cannot be
   * recorded, a warning is logged, and another host may repeat the run.
   *
   * @param run the name of this run, such as today's date
   * @param options the terms of the lease, with a wait longer than the other hosts' attempts, and
   *     without a minimum hold, a limit or a reservation
   * @throws LeaseHeldException if the wait ran out, and no host has succeeded yet
   * @throws LeaseLostException if the lease was lost before the work returned
   * @throws UnsupportedOperationException in your own implementation of this interface, unless it
   *     overrides this method
   */
  default <E extends Exception> boolean runOnce(
      String name, String run, HoldOptions options, LeasedWork<E> work) throws E {
    throw new UnsupportedOperationException(getClass().getName() + " must override runOnce");
  }

  /** Like {@link #reserve(String, Duration, String, Map)}, with the client's holder name. */
  default long reserve(String name, Duration ttl) {
    return reserve(name, ttl, null, Map.of());
  }

  /**
   * Takes a resource for a job that has yet to start, and returns the token for that job's {@link
   * HoldOptions#replacing(long)}. Never write with this token.
   *
   * @param ttl 1 s to 24 h. Nobody renews a reservation, so it must exceed the job's time in its
   *     queue
   * @param holder the holder's name, or null for the client's
   * @param metadata JSON to store with the reservation, as for {@link HoldOptions#metadata(Map)}
   * @throws LeaseHeldException if the resource is reserved or held
   * @throws UnsupportedOperationException in your own implementation of this interface, unless it
   *     overrides this method
   */
  default long reserve(String name, Duration ttl, String holder, Map<String, ?> metadata) {
    throw new UnsupportedOperationException(getClass().getName() + " must override reserve");
  }

  /**
   * Gives up a reservation. A reservation that was already released or replaced, or has expired, is
   * not an error.
   *
   * @throws LeaseLostException if the token was never issued for this resource
   * @throws UnsupportedOperationException in your own implementation of this interface, unless it
   *     overrides this method
   */
  default void release(String name, long token) {
    throw new UnsupportedOperationException(getClass().getName() + " must override release");
  }

  /** Returns the current lease on a resource, if there is one. */
  Optional<LeaseInfo> get(String name);

  /** Returns the next value of a sequence, which is created on first use. */
  default long next(String sequence) {
    return nextRange(sequence, 1).first();
  }

  /** Returns 1 to 100,000 consecutive values of a sequence. */
  Range nextRange(String sequence, int count);

  /**
   * Makes a sequence's next value exceed {@code above}. It starts a sequence that is missing or
   * frozen, and never changes a live sequence. Many processes can call it at once.
   *
   * @param above the highest value in your own data, or 0
   * @throws HighwaterException with the code {@code sequence-exists} if a live sequence would next
   *     issue {@code above} or less
   * @throws UnsupportedOperationException in your own implementation of this interface, unless it
   *     overrides this method
   */
  default void ensureSequence(String name, long above) {
    throw new UnsupportedOperationException(getClass().getName() + " must override ensureSequence");
  }

  /**
   * Checks that a node is ready to serve requests. This does not check the API key.
   *
   * @throws UnavailableException if no node is ready within the timeout
   */
  void ping(Duration timeout);

  /** Returns the number of leases that this client is renewing. */
  int heldLeases();

  /**
   * Cancels all calls with {@link ClientClosedException}, and stops the client's threads.
   *
   * <p>Close leases first. A lease that is still open is reported lost, and its holder has 3 s to
   * release it. Otherwise it is left to expire, because its work may still be running.
   */
  @Override
  void close();
}
