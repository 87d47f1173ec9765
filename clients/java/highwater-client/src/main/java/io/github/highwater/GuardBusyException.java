package io.github.highwater;

/** An older token's transaction blocks the guard. Nothing changed; retry with the same lease. */
public final class GuardBusyException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public GuardBusyException(String message, Throwable cause) {
    super("guard-busy", message, cause);
  }
}
