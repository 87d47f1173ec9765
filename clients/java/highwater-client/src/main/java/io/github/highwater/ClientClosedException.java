package io.github.highwater;

/** The client was closed before or during the call. */
public final class ClientClosedException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public ClientClosedException(String message, Throwable cause) {
    super("closed", message, cause);
  }
}
