package io.github.highwater;

/** The API key lacks the permission. */
public final class ForbiddenException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public ForbiddenException(String message, Throwable cause) {
    super("forbidden", message, cause);
  }
}
