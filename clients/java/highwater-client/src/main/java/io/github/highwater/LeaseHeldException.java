package io.github.highwater;

/** The resource did not become available within the wait. {@link #problem} says who has it. */
public final class LeaseHeldException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public LeaseHeldException(String message, Throwable cause) {
    super("lease-held", message, cause);
  }
}
