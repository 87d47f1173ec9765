package io.github.highwater.jdbc;

import io.github.highwater.GuardBusyException;
import io.github.highwater.HighwaterException;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.StaleTokenException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;

/**
 * The tokens presented in one transaction that a framework manages. Applications should use {@link
 * Fenced} or the Spring Boot starter, which are built on this class.
 *
 * <p>Call {@link #present}, do the work, call {@link #beforeCommit}, commit, and call {@link
 * #afterCommit}. Roll back if anything before the commit throws, and call {@link #afterRollback}. A
 * claim never ends its transaction, and is not thread-safe.
 */
public final class Claim {
  /**
   * The order in which the guards lock several resources. Any other order could deadlock with the
   * guards.
   */
  private static final Comparator<Lease> BYTE_ORDER =
      Comparator.comparing(
          lease -> lease.resource().getBytes(StandardCharsets.UTF_8), Arrays::compareUnsigned);

  private final Dialect dialect;
  private final List<Lease> leases;
  // Whether the application's code ended the transaction itself and continued without the tokens.
  // afterCommit and afterRollback then report an unknown outcome.
  private boolean endedEarly;
  // Whether some of the application's writes may already be committed, so that a failure does not
  // imply that all were rolled back.
  private boolean split;
  // Whether beforeCommit has checked that the transaction is still open. On MySQL the check
  // releases a savepoint, and so works only once.
  private boolean checked;
  private Exception renewalError;

  private Claim(Dialect dialect, Collection<? extends Lease> leases) {
    this.dialect = dialect;
    this.leases = leases.stream().map(Lease.class::cast).sorted(BYTE_ORDER).toList();
  }

  /**
   * Presents tokens in the connection's transaction, once. This must precede the transaction's
   * first read, unless the leases were sealed before it began.
   *
   * @throws StaleTokenException if another holder has taken over; that lease is marked lost
   * @throws LeaseLostException if a lease has ended
   * @throws GuardBusyException if another transaction blocks a resource and cannot be evicted
   * @throws IllegalArgumentException if there is no lease, or the connection is in auto-commit mode
   */
  public static Claim present(Connection connection, Collection<? extends Lease> leases) {
    try {
      Claim claim = admit(connection, leases);
      claim.dialect.rememberTransaction();
      return claim;
    } catch (SQLException e) {
      throw SqlErrors.unchecked(e);
    }
  }

  /**
   * Presents tokens for the next statement of the connection's transaction. Unlike {@link
   * #present}, this keeps no state, so it suits code that does not see the whole transaction. Call
   * it before every write, because a rollback to a savepoint or a failed statement can withdraw the
   * tokens. The leases must have been sealed before the transaction began. Throws like {@link
   * #present}.
   */
  public static void presentForStatement(
      Connection connection, Collection<? extends Lease> leases) {
    try {
      admit(connection, leases);
    } catch (SQLException e) {
      throw SqlErrors.unchecked(e);
    }
  }

  /**
   * Fails if a guarded table of a lease has lost its triggers, as {@link #beforeCommit} does. After
   * {@link #presentForStatement}, call this when only the commit remains.
   *
   * @throws UncheckedSqlException with SQLSTATE TF005 if triggers are lost; the caller must then
   *     roll back
   */
  public static void checkTables(Connection connection, Collection<? extends Lease> leases) {
    try {
      new Claim(Dialect.of(connection), leases).checkTriggers();
    } catch (SQLException e) {
      throw SqlErrors.unchecked(e);
    }
  }

  private static Claim admit(Connection connection, Collection<? extends Lease> leases)
      throws SQLException {
    if (leases.isEmpty()) {
      throw new IllegalArgumentException("leases must not be empty");
    }
    if (connection.getAutoCommit()) {
      throw new IllegalArgumentException("connection must have auto-commit off");
    }
    Claim claim = new Claim(Dialect.of(connection), leases);
    claim.enter();
    claim.leases.forEach(Lease::check);
    return claim;
  }

  private void enter() {
    for (Lease lease : leases) {
      try {
        dialect.enter(lease);
      } catch (SQLException e) {
        HighwaterException error = SqlErrors.ofClaim(e, lease);
        if (error instanceof StaleTokenException stale) {
          lease.markLost(stale);
        }
        throw error;
      }
    }
  }

  /**
   * Presents the tokens again on MariaDB, whose guard forgets them after a failed statement. Call
   * this only after a successful rollback to a savepoint, which proves that the transaction is
   * still open, or before the transaction's first write.
   */
  public void afterSavepointRollback() {
    if (dialect.losesClaims()) {
      enter();
    }
  }

  /**
   * Records that some of the application's writes may already be committed. The caller must report
   * such a commit, because the database cannot be asked about it once the session has ended. Each
   * later failure that this object reports is an {@link OutcomeUnknownException}.
   */
  public void markPartlyCommitted() {
    split = true;
  }

  /**
   * Presents the tokens again if an inner transaction on the same connection, or MySQL's DDL, has
   * ended the transaction that presented them. In that case some writes may already be committed,
   * so each later failure that this object reports is an {@link OutcomeUnknownException}.
   *
   * <p>The leases must have been sealed. This method never throws: if it fails, {@link
   * #beforeCommit} reports the failure.
   */
  public void afterInnerTransaction() {
    try {
      if (!dialect.isSameTransaction()) {
        split = true;
        enter();
      }
      dialect.rememberTransaction();
    } catch (SQLException | HighwaterException e) {
      if (split && renewalError == null) {
        // If some writes may already be committed, keep this exception for beforeCommit to report
        // as an unknown outcome. Otherwise it can be dropped: it means that the database session
        // has failed, which beforeCommit finds out by itself.
        renewalError = e;
      }
    }
  }

  /**
   * Checks that the transaction can commit. The tokens stay valid, so an ORM can still flush.
   *
   * @throws EvictedException if the session has ended
   * @throws LeaseLostException if a lease has ended
   * @throws UncheckedSqlException if a failed statement has aborted the transaction, or a guarded
   *     table has lost its triggers
   * @throws OutcomeUnknownException if the application's code ended the transaction itself, and its
   *     later statements cannot be fenced
   */
  public void beforeCommit() {
    if (renewalError != null) {
      throw notAtomic(renewalError);
    }
    try {
      checkTransaction();
    } catch (LeaseLostException | UncheckedSqlException e) {
      throw split ? notAtomic(e) : e;
    }
  }

  private void checkTransaction() {
    try {
      endedEarly |= !dialect.isSameTransaction();
      checked = true;
    } catch (SQLException e) {
      throw SqlErrors.endsSession(e) ? evicted(e) : SqlErrors.unchecked(e);
    }
    if (endedEarly) {
      split = true;
      fenceRemainder();
    }
    try {
      checkTriggers();
    } catch (SQLException e) {
      throw SqlErrors.endsSession(e) ? evicted(e) : SqlErrors.unchecked(e);
    }
    if (!endedEarly) {
      leases.forEach(Lease::check);
    }
  }

  void checkTriggers() throws SQLException {
    for (Lease lease : leases) {
      dialect.checkTriggers(lease);
    }
  }

  /**
   * Handles application code that has ended the fenced transaction itself, and continued in a new
   * transaction. Checks the tokens in the new transaction. The guard's locks ended with the fenced
   * transaction, so a newer holder may have taken over since, and the new transaction must then not
   * commit.
   */
  private void fenceRemainder() {
    try {
      enter();
      // Withdraw the tokens that were just checked, but keep the guard's locks, so that the guard
      // rejects an ORM's final flush. The application may have ignored a deadlock that rolled back
      // its earlier writes, and the flush would then save only the later writes.
      dialect.leave();
      leases.forEach(Lease::check);
    } catch (SQLException | HighwaterException e) {
      // Report an unknown outcome, because any other exception would imply that nothing was
      // written.
      throw notAtomic(e);
    }
  }

  /**
   * Throws after a successful commit if the application's code had itself ended the fenced
   * transaction, so that its writes were not atomic. This is reported only after the commit,
   * because refusing the commit would do more harm. On MySQL, for example, a TRUNCATE would stay
   * committed while the inserts after it were rolled back.
   *
   * @throws OutcomeUnknownException if the application's code had itself ended the transaction
   */
  public void afterCommit() {
    if (endedEarly) {
      throw notAtomic(null);
    }
  }

  /**
   * Throws after a rollback if the error that caused the rollback would wrongly suggest that
   * nothing was saved. That is the case if some writes may have been committed earlier, and then a
   * lease was lost or the application continued without the tokens. Otherwise this method returns,
   * and the caller reports its own error, as it would without fencing.
   *
   * @throws OutcomeUnknownException if some writes may be committed, and a lease was lost or the
   *     application continued without the tokens
   */
  public void afterRollback() {
    if (endedEarly || renewalError != null) {
      throw notAtomic(renewalError);
    }
    if (split) {
      try {
        leases.forEach(Lease::check);
      } catch (LeaseLostException e) {
        throw notAtomic(e);
      }
    }
  }

  /**
   * Finds out whether the application's code had ended the fenced transaction before it threw the
   * given error. If so, some of its writes may be committed. The caller must roll back afterwards.
   */
  void examineFailure(RuntimeException error) throws SQLException {
    if (!split && !checked) {
      split = dialect.endedBefore(error);
    }
  }

  /**
   * Returns the exception to throw for an error. If some writes may already be committed, a {@link
   * HighwaterException}, which would imply a rollback, becomes an {@link OutcomeUnknownException}.
   * Any other exception keeps its type, because the application may catch it, and gets the unknown
   * outcome as a suppressed exception.
   */
  RuntimeException explain(RuntimeException error) {
    if (!split || error instanceof OutcomeUnknownException) {
      return error;
    }
    if (error instanceof HighwaterException) {
      return notAtomic(error);
    }
    error.addSuppressed(notAtomic(null));
    return error;
  }

  /**
   * Returns an {@link OutcomeUnknownException} if a failed commit may have succeeded, or else the
   * given error.
   */
  public RuntimeException commitFailed(RuntimeException error) {
    if (SqlErrors.find(error).map(SqlErrors::rejectsCommit).orElse(true)) {
      return error;
    }
    return new OutcomeUnknownException(
        "the commit with " + this + " may have succeeded: " + error.getMessage(), error);
  }

  /**
   * Returns an {@link EvictedException} if an error says that the session has ended, or else the
   * given error. Call this only if the rollback or the final flush failed: any other error can
   * concern another connection.
   */
  public RuntimeException rollbackFailed(RuntimeException error) {
    boolean ended = SqlErrors.find(error).filter(SqlErrors::endsSession).isPresent();
    boolean explained =
        error instanceof EvictedException || (split && error instanceof OutcomeUnknownException);
    return ended && !explained ? evicted(error) : error;
  }

  private HighwaterException evicted(Throwable cause) {
    if (split) {
      return notAtomic(cause);
    }
    return new EvictedException(
        "the database session with "
            + this
            + " ended, as it does when a newer token evicts it; the transaction was rolled back",
        cause);
  }

  private OutcomeUnknownException notAtomic(Throwable cause) {
    return new OutcomeUnknownException(
        "the transaction with "
            + this
            + " was ended early by COMMIT, ROLLBACK, DDL, an ignored deadlock or closing its connection; any part of its work may be committed",
        cause);
  }

  @Override
  public String toString() {
    return String.join(", ", leases.stream().map(SqlErrors::describe).toList());
  }
}
