package io.github.highwater;

/** The lease has ended or could not be renewed in time. Stop working on the resource. */
public class LeaseLostException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Creates an exception. The cause may be null. */
  public LeaseLostException(String message, Throwable cause) {
    this("lease-lost", message, cause);
  }

  LeaseLostException(String code, String message, Throwable cause) {
    super(code, message, cause);
  }
}
