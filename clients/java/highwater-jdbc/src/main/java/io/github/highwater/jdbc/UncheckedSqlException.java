package io.github.highwater.jdbc;

import io.github.highwater.HighwaterException;
import java.sql.SQLException;
import java.util.Objects;

/** A database error that has no more specific type, such as a deadlock or a violated constraint. */
public final class UncheckedSqlException extends HighwaterException {
  private static final long serialVersionUID = 1;

  /** Wraps a driver's exception. */
  public UncheckedSqlException(String message, SQLException cause) {
    super("sql", message, Objects.requireNonNull(cause, "cause"));
  }

  /** Returns the driver's exception, which has the SQLSTATE. */
  @Override
  public synchronized SQLException getCause() {
    return (SQLException) super.getCause();
  }
}
