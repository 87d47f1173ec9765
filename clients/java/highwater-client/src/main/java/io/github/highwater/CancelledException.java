package io.github.highwater;

/** The calling thread was interrupted. Its interrupt status is still set. */
public final class CancelledException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public CancelledException(String message, Throwable cause) {
    super("cancelled", message, cause);
  }
}
