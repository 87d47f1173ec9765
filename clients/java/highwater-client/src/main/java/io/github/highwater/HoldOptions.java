package io.github.highwater;

import io.github.highwater.internal.Validate;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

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

  private HoldOptions(Duration maxWait) {
    this(maxWait, Duration.ofSeconds(15), Duration.ZERO, 0, null, Map.of(), null);
  }

  private HoldOptions(
      Duration maxWait,
      Duration ttl,
      Duration minHold,
      int limit,
      String holder,
      Map<String, Object> metadata,
      Sealer sealer) {
    this.maxWait = maxWait;
    this.ttl = ttl;
    this.minHold = minHold;
    this.limit = limit;
    this.holder = holder;
    this.metadata = metadata;
    this.sealer = sealer;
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
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer);
  }

  /** Returns the TTL. */
  public Duration ttl() {
    return ttl;
  }

  /** Keeps the resource unavailable for up to 24 h after the grant, even once it is released. */
  public HoldOptions minHold(Duration minHold) {
    Validate.duration("minHold", minHold, 0);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer);
  }

  /** Returns the minimum hold, which is zero by default. */
  public Duration minHold() {
    return minHold;
  }

  /** Makes the name a pool of 1 to 1,024 slots. The lease is on the lowest free one. */
  public HoldOptions limit(int limit) {
    Validate.count("limit", limit, Validate.MAX_LIMIT);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer);
  }

  /** Returns the size of the pool, or 0 for a single resource. */
  public int limit() {
    return limit;
  }

  /** Sets the holder's name, of up to 256 bytes. The default is the client's. */
  public HoldOptions holder(String holder) {
    Validate.holder(holder);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer);
  }

  /** Returns the holder's name, if one was set. */
  public Optional<String> holder() {
    return Optional.ofNullable(holder);
  }

  /**
   * Stores up to 4 KiB of JSON with the lease. Values may be strings, numbers, booleans, null, and
   * collections or maps of those.
   */
  public HoldOptions metadata(Map<String, ?> metadata) {
    Map<String, Object> copy = Validate.metadata(metadata);
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, copy, sealer);
  }

  /** Returns the metadata, which is empty by default. */
  public Map<String, Object> metadata() {
    return metadata;
  }

  /** Commits the token to a guard before the lease is returned. */
  public HoldOptions seal(Sealer sealer) {
    Objects.requireNonNull(sealer, "sealer");
    return new HoldOptions(maxWait, ttl, minHold, limit, holder, metadata, sealer);
  }

  /** Returns the sealer, if one was set. */
  public Optional<Sealer> sealer() {
    return Optional.ofNullable(sealer);
  }
}
