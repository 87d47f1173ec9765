package io.github.highwater.jdbc;

import io.github.highwater.HighwaterException;
import io.github.highwater.StaleTokenException;

/**
 * The database session ended before the commit, so the transaction was rolled back.
 *
 * <p>This is how a newer token evicts a stalled holder. A restart or network failure looks the
 * same, so the lease is not marked lost. Once the newer token has committed, a retry throws {@link
 * StaleTokenException}.
 */
public final class EvictedException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public EvictedException(String message, Throwable cause) {
    super("evicted", message, cause);
  }
}
