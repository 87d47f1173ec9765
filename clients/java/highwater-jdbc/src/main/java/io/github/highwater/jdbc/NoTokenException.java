package io.github.highwater.jdbc;

import io.github.highwater.HighwaterException;

/**
 * The guard rejected a write, because its transaction had presented no token for the row's
 * resource.
 */
public final class NoTokenException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public NoTokenException(String message, Throwable cause) {
    super("no-token", message, cause);
  }
}
