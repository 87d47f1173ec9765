package io.github.highwater;

/** The API key is missing or unknown. */
public final class UnauthenticatedException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public UnauthenticatedException(String message, Throwable cause) {
    super("unauthenticated", message, cause);
  }
}
