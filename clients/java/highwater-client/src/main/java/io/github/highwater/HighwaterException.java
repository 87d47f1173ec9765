package io.github.highwater;

import java.util.Map;

/**
 * The base of Highwater's errors. They are unchecked, so that they roll a Spring transaction back.
 * An invalid argument or setting is an {@link IllegalArgumentException} instead.
 */
public class HighwaterException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final String code;

  /** Creates an exception. The cause may be null. */
  public HighwaterException(String code, String message, Throwable cause) {
    super(message, cause);
    this.code = code;
  }

  /** Returns the error code, such as {@code lease-held}. */
  public final String code() {
    return code;
  }

  /**
   * Returns the JSON fields of the node's error response, such as {@code holder} and {@code
   * remaining_ms}. Integers are {@code Long}s. The map is empty if no node caused this error.
   */
  public Map<String, Object> problem() {
    return getCause() instanceof HighwaterException cause ? cause.problem() : Map.of();
  }
}
