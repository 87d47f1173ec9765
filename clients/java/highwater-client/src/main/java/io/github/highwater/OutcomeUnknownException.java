package io.github.highwater;

/** The request or commit may have been applied. A lease granted this way expires after its TTL. */
public final class OutcomeUnknownException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public OutcomeUnknownException(String message, Throwable cause) {
    super("outcome-unknown", message, cause);
  }
}
