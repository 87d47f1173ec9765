package io.github.highwater;

/** A guard rejected the token, because another holder has taken over. */
public final class StaleTokenException extends LeaseLostException {
  private static final long serialVersionUID = 1;

  private final String resource;
  private final long token;
  private final long highWater;

  /** Creates an exception. The cause may be null. */
  public StaleTokenException(
      String message, String resource, long token, long highWater, Throwable cause) {
    super("stale-token", message, cause);
    this.resource = resource;
    this.token = token;
    this.highWater = highWater;
  }

  /** Returns the resource whose token was rejected. */
  public String resource() {
    return resource;
  }

  /** Returns the rejected token. */
  public long token() {
    return token;
  }

  /** Returns the highest token that the guard has accepted, or 0 if the guard did not report it. */
  public long highWater() {
    return highWater;
  }
}
