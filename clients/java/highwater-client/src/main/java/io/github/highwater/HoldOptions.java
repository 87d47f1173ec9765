package io.github.highwater;

import io.github.highwater.internal.Validate;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * The terms of a lease. Options are immutable: each setter returns a copy, and throws {@link
 * IllegalArgumentException} for a value outside its range.
 *
 * <pre>{@code
 * HoldOptions.waiting(Duration.ofMinutes(1)).ttl(Duration.ofSeconds(5))
 * }</pre>
 */
public final class HoldOptions {
  private final Duration maxWait;
  private final Duration ttl;
  private final Duration minHold;
  private final int limit;
  private final String holder;
  private final Map<String, Object> metadata;
  private final Sealer sealer;
  private final long replacing;
  private final Duration maxHold;

  private HoldOptions(Duration maxWait) {
    this(maxWait, Duration.ofSeconds(15), Duration.ZERO, 0, null, Map.of(), null, 0, Duration.ZERO);
  }

  private HoldOptions(
      Duration maxWait,
      Duration ttl,
      Duration minHold,
      int limit,
      String holder,
      Map<String, Object> metadata,
      Sealer sealer,
      long replacing,
      Duration maxHold) {
    if (replacing != 0 && limit != 0) {
      throw new IllegalArgumentException("replacing cannot be combined with limit");
    }
    this.maxWait = maxWait;
    this.ttl = ttl;
    this.minHold = minHold;
    this.limit = limit;
    this.holder = holder;
    this.metadata = metadata;
    this.sealer = sealer;
    this.replacing = replacing;
    this.maxHold = maxHold;
  }

  /** Fails at once if the resource is taken. */
  public static HoldOptions noWait() {
    return new HoldOptions(Duration.ZERO);
  }

  /** Waits in the resource's queue, for up to 24 h. */
  public static HoldOptions waiting(Duration wait) {
    return new HoldOptions(Validate.duration("wait", wait, 0));
  }

  /** Waits in the resource's queue without a limit. */
  public static HoldOptions waitingForever() {
    return new HoldOptions(null);
  }

  /** Returns the limit of the wait, or nothing if it has none. */
  public Optional<Duration> maxWait() {
    return Optional.ofNullable(maxWait);
  }

  /** Sets how long the lease lasts without renewal: 1 s to 24 h. The default is 15 s. */
  public HoldOptions ttl(Duration ttl) {
    Validate.duration("ttl", ttl, 1000);
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the TTL. */
  public Duration ttl() {
    return ttl;
  }

  /** Keeps the resource unavailable for up to 24 h after the grant, even once it is released. */
  public HoldOptions minHold(Duration minHold) {
    Validate.duration("minHold", minHold, 0);
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the minimum hold, which is zero by default. */
  public Duration minHold() {
    return minHold;
  }

  /**
   * Stops renewing this long after the grant, and reports the lease lost, so that a job that hangs
   * cannot keep it. {@link Lease#progress} restarts that time. Zero, the default, is no limit.
   */
  public HoldOptions maxHold(Duration maxHold) {
    if (Objects.requireNonNull(maxHold, "maxHold").isNegative()) {
      throw new IllegalArgumentException(
          "maxHold must be positive, or zero for no limit, not " + maxHold);
    }
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the limit on the hold, which is zero if there is none. */
  public Duration maxHold() {
    return maxHold;
  }

  /**
   * Ends a reservation, and begins the lease under a new token, in one step. If the reservation has
   * already ended, the resource is acquired as usual. A job can be delivered again after it has
   * finished, so check under the lease whether the work is done.
   *
   * @param token what {@link Client#reserve} returned
   * @throws IllegalArgumentException if {@link #limit(int)} is also set
   */
  public HoldOptions replacing(long token) {
    Validate.token("replacing", token);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer, token, maxHold);
  }

  /** Returns the token of the reservation to replace, if one was set. */
  public OptionalLong replacing() {
    return replacing == 0 ? OptionalLong.empty() : OptionalLong.of(replacing);
  }

  /** Makes the name a pool of 1 to 1,024 slots. The lease is on the lowest free slot. */
  public HoldOptions limit(int limit) {
    Validate.count("limit", limit, Validate.MAX_LIMIT);
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the size of the pool, or 0 for a single resource. */
  public int limit() {
    return limit;
  }

  /** Sets the holder's name, of up to 256 bytes. The default is the client's. */
  public HoldOptions holder(String holder) {
    Validate.holder(holder);
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the holder's name, if one was set. */
  public Optional<String> holder() {
    return Optional.ofNullable(holder);
  }

  /**
   * Stores up to 4 KiB of JSON with the lease. Values may be strings, numbers, booleans, null, and
   * collections or maps of such values.
   */
  public HoldOptions metadata(Map<String, ?> metadata) {
    Map<String, Object> copy = Validate.metadata(metadata);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, copy, sealer, replacing, maxHold);
  }

  /** Returns the metadata, which is empty by default. */
  public Map<String, Object> metadata() {
    return metadata;
  }

  /** Commits the token to a guard before the lease is returned. */
  public HoldOptions seal(Sealer sealer) {
    Objects.requireNonNull(sealer, "sealer");
    return new HoldOptions(
        maxWait, ttl, minHold, limit, holder, metadata, sealer, replacing, maxHold);
  }

  /** Returns the sealer, if one was set. */
  public Optional<Sealer> sealer() {
    return Optional.ofNullable(sealer);
  }
}
