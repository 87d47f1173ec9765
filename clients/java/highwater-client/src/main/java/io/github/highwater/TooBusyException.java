package io.github.highwater;

/** The cluster is at a limit. The request was not applied. */
public final class TooBusyException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public TooBusyException(String message, Throwable cause) {
    super("too-busy", message, cause);
  }
}
