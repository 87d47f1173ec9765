package io.github.highwater;

/** No node served the request in time, and it was not applied; or a seal did not finish in time. */
public final class UnavailableException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public UnavailableException(String message, Throwable cause) {
    super("no-leader", message, cause);
  }
}
