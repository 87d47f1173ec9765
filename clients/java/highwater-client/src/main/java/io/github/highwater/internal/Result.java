package io.github.highwater.internal;

import io.github.highwater.HighwaterException;

/** Either a value, or an error that is not null. */
public record Result<T>(T value, HighwaterException error) {
  public static <T> Result<T> of(T value) {
    return new Result<>(value, null);
  }

  public static <T> Result<T> failed(HighwaterException error) {
    return new Result<>(null, error);
  }

  /** Merges the failure of a request with the failure of the operation inside it. */
  static <T> Result<T> flatten(Result<Result<T>> outer) {
    return outer.error() == null ? outer.value() : failed(outer.error());
  }

  /**
   * Returns the value, or throws the error with this thread's stack trace instead of the I/O
   * thread's.
   */
  public T get() {
    if (error != null) {
      error.fillInStackTrace();
      throw error;
    }
    return value;
  }
}
