package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.jdbc.Claim;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.Advised;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Fences the writes that no transaction manager sees: writes in auto-commit mode, and in
 * transactions that a library or the application begins itself.
 *
 * <p>Tokens are presented before each write. A write in auto-commit mode is wrapped in a
 * transaction, in which the tokens are presented first. Reads need no token, because the connection
 * was borrowed after the seal.
 *
 * <p>A transaction that calls the guard itself, as a transaction manager's does, needs no further
 * token. In a manager's transaction, this class tells the {@link Claim} when the application's code
 * commits by itself, and presents the tokens again after DDL that commits.
 */
final class FencedConnection implements InvocationHandler, MethodInterceptor {
  private static final int TABLE_NOT_LOCKED = 1100; // an error number of MariaDB and MySQL

  private final Connection target;
  private final List<Lease> borrowedUnder;
  // The tokens that Spring's transaction managers have presented on this connection: one Claim for
  // each open transaction, the innermost first.
  private final Deque<Claim> claims = new ArrayDeque<>();
  // The leases that this class has presented in the open transaction.
  private List<Lease> presented = List.of();
  // Whether the open transaction has called the guard itself, and so needs no tokens from this
  // class.
  private boolean claimsItself;
  // The Claim whose tokens were presented again after DDL had committed its transaction. It is kept
  // until the next write, which can be JPA's final flush. On MariaDB the tokens are presented once
  // more before that write, because any SET in between makes the guard forget them.
  private Claim renewed;
  private boolean controlledBySql;
  private boolean readOnly;
  private boolean managed; // whether a transaction manager has presented tokens on this connection

  private FencedConnection(Connection target, List<Lease> leases) {
    this.target = target;
    borrowedUnder = leases;
  }

  /**
   * Returns a fenced proxy of the connection. The type is the return type of the pool's
   * getConnection, which for Druid is a class.
   */
  static Object wrap(Connection connection, Class<?> type, List<Lease> leases) {
    var fenced = new FencedConnection(connection, leases);
    return type.isInterface()
        ? proxy(connection, fenced)
        : Proxies.standIn(connection, fenced).orElse(connection);
  }

  /**
   * Reports the connection's commits and DDL to a transaction manager's {@link Claim}, until the
   * returned action runs. Does nothing unless the connection wraps a {@code FencedConnection}.
   */
  static Runnable watch(Connection connection, Claim claim) {
    try {
      if (!connection.isWrapperFor(FencedConnection.class)) {
        return () -> {};
      }
      FencedConnection fenced = connection.unwrap(FencedConnection.class);
      fenced.claims.push(claim);
      fenced.managed = true;
      return () -> fenced.claims.remove(claim);
    } catch (SQLException | UnsupportedOperationException opaqueWrapper) {
      return () -> {};
    }
  }

  /** Undoes {@link #wrap}, and returns any other value unchanged. */
  static Object withoutWrapper(Object value) {
    if (!(value instanceof Connection)) {
      return value;
    }
    if (value instanceof Advised proxy
        && proxy.getAdvisorCount() == 1
        && proxy.getAdvisors()[0].getAdvice() instanceof FencedConnection fenced) {
      return fenced.target;
    }
    return Proxy.isProxyClass(value.getClass())
            && Proxy.getInvocationHandler(value) instanceof FencedConnection fenced
        ? fenced.target
        : value;
  }

  @Override
  public Object invoke(MethodInvocation call) throws Throwable {
    Object[] args = call.getArguments().length == 0 ? null : call.getArguments();
    ReflectionUtils.makeAccessible(call.getMethod());
    return invoke(((ProxyMethodInvocation) call).getProxy(), call.getMethod(), args);
  }

  @Override
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "createStatement", "prepareStatement", "prepareCall" -> {
        var statement = (Statement) forward(proxy, target, method, args);
        return proxy(statement, new FencedStatement((Connection) proxy, statement, kind(args)));
      }
      case "isWrapperFor", "unwrap" -> {
        if (args[0] == FencedConnection.class) {
          return method.getName().equals("unwrap") ? this : true;
        }
      }
      case "commit" -> beforeCommit();
      case "rollback" -> {
        if (args == null) {
          transactionEnds();
        }
      }
      case "setAutoCommit" -> {
        if ((Boolean) args[0]) { // turning auto-commit on commits an open transaction
          beforeCommit();
        }
      }
      case "setReadOnly" -> readOnly = (Boolean) args[0];
      default -> {}
    }
    try {
      return forward(proxy, target, method, args);
    } catch (SQLException e) {
      if (managed && args == null && List.of("commit", "rollback").contains(method.getName())) {
        rollBack(e);
      }
      throw e;
    }
  }

  /** Rolls back and throws if a presented lease is lost, or if its table has lost its triggers. */
  private void beforeCommit() throws SQLException {
    checkLeases();
    checkTables(presented);
    claims.forEach(Claim::markPartlyCommitted);
    transactionEnds();
  }

  private void checkLeases() {
    try {
      presented.forEach(Lease::check);
    } catch (LeaseLostException e) {
      transactionEnds();
      rollBack(e);
      throw e;
    }
  }

  private void checkTables(List<Lease> leases) throws SQLException {
    if (leases.isEmpty()) {
      return;
    }
    try {
      Claim.checkTables(target, leases);
    } catch (UncheckedSqlException e) {
      // Skip the check for missing triggers under LOCK TABLES, which hides the guard's tables.
      if (e.getCause().getErrorCode() != TABLE_NOT_LOCKED) {
        transactionEnds();
        rollBack(e.getCause());
        throw e.getCause();
      }
    }
  }

  private void transactionEnds() {
    presented = List.of();
    claimsItself = false;
    renewed = null;
  }

  private Object execute(SqlKind kind, Statement statement, Execution execution) throws Throwable {
    claimsItself |= kind == SqlKind.CLAIM && !target.getAutoCommit();
    controlledBySql |= kind == SqlKind.CONTROL;
    if (kind == SqlKind.COMMIT || kind == SqlKind.CONTROL) {
      claims.forEach(Claim::markPartlyCommitted);
    }
    boolean ddl = kind == SqlKind.DDL || kind == SqlKind.TRUNCATE;
    if (!ddl && kind != SqlKind.WRITE && kind != SqlKind.CALL) {
      return execution.run();
    }
    if (ddl && !claims.isEmpty() && !DatabaseIdentity.isPostgres(target)) {
      return betweenTransactions(claims.peek(), execution);
    }
    if (renewed != null) {
      // This is the first write after DDL. On MariaDB, present the tokens again, because the guard
      // forgets them after any SET, such as a SET of foreign_key_checks.
      renewed.afterSavepointRollback();
      renewed = null;
    }
    // Use only the leases that this thread still has and under which the connection was borrowed.
    // The connection may have outlived a LeaseScope, or moved to another thread.
    List<Lease> leases = LeaseScope.leases().stream().filter(borrowedUnder::contains).toList();
    if (leases.isEmpty() || claimsItself || readOnly) {
      return execution.run();
    }
    boolean autoCommit = target.getAutoCommit();
    boolean mayForbidTransaction = kind == SqlKind.DDL || (kind == SqlKind.CALL && autoCommit);
    if (mayForbidTransaction || controlledBySql) {
      leases.forEach(Lease::check);
      return execution.run();
    }
    if (autoCommit) {
      return inOwnTransaction(leases, kind, statement, execution);
    }
    // Record the leases before presenting them. If presenting fails, the check before the commit
    // then still sees them, and can refuse to commit the transaction's earlier writes.
    presented = leases;
    present(leases, kind);
    return execution.run();
  }

  /**
   * Runs DDL inside a transaction manager's transaction on MariaDB or MySQL, where DDL commits the
   * open transaction even if it then fails. Checks the leases before that commit, and presents the
   * tokens again afterwards.
   */
  private Object betweenTransactions(Claim claim, Execution ddl) throws Throwable {
    claim.beforeCommit();
    claims.forEach(Claim::markPartlyCommitted);
    try {
      return ddl.run();
    } finally {
      claim.afterInnerTransaction();
      renewed = claim;
    }
  }

  private Object inOwnTransaction(
      List<Lease> leases, SqlKind kind, Statement statement, Execution execution) throws Throwable {
    int fetchSize = statement.getFetchSize();
    target.setAutoCommit(false);
    // Turn auto-commit back on afterwards. If a batch has failed midway, that commits its
    // successful statements, which MySQL would also have kept in auto-commit mode.
    AutoCloseable restore = () -> target.setAutoCommit(true);
    try (restore) {
      present(leases, kind);
      statement.setFetchSize(0); // fetch all rows now, because the commit would close a cursor
      Object result = execution.run();
      statement.setFetchSize(fetchSize);
      checkTables(leases);
      commit();
      return result;
    }
  }

  /**
   * Commits explicitly, and not through {@code setAutoCommit}. After a failed commit, auto-commit
   * can then still be restored.
   */
  private void commit() throws SQLException {
    try {
      target.commit();
    } catch (SQLException e) {
      rollBack(e);
      throw e;
    }
  }

  private void present(List<Lease> leases, SqlKind kind) throws SQLException {
    try {
      Claim.presentForStatement(target, leases);
    } catch (UncheckedSqlException e) {
      if (kind != SqlKind.TRUNCATE || e.getCause().getErrorCode() != TABLE_NOT_LOCKED) {
        // Throw the driver's own error, because the caller knows how to handle a deadlock or a
        // broken connection.
        throw e.getCause();
      }
      // LOCK TABLES hides the guard's tables, so the TRUNCATE runs with only a check of the leases.
      leases.forEach(Lease::check);
    }
  }

  /**
   * Rolls back. Ends the session if the rollback fails, because restoring auto-commit would then
   * commit.
   */
  private void rollBack(Throwable reason) {
    try {
      if (!target.isClosed() && !target.getAutoCommit()) {
        target.rollback();
      }
    } catch (SQLException failure) {
      reason.addSuppressed(new SQLException("could not roll back", failure));
      try {
        target.abort(Runnable::run); // closing would only return the connection to its pool
      } catch (SQLException | RuntimeException e) {
        reason.addSuppressed(
            new SQLException("the transaction may still be open, so you must close its pool", e));
      }
    }
  }

  private static SqlKind kind(Object[] args) {
    return args != null && args[0] instanceof String sql ? SqlKind.of(sql) : null;
  }

  /** Returns a proxy that also has the driver's public interfaces, so that casts keep working. */
  private static Object proxy(Object target, InvocationHandler handler) {
    ClassLoader loader = target.getClass().getClassLoader();
    Class<?>[] interfaces =
        ClassUtils.getAllInterfacesForClassAsSet(target.getClass(), loader).stream()
            .filter(type -> Modifier.isPublic(type.getModifiers()) && !type.isSealed())
            .toArray(Class<?>[]::new);
    return Proxy.newProxyInstance(loader, interfaces, handler);
  }

  @SuppressWarnings("ReferenceEquality") // a proxy equals only itself
  private static Object forward(Object proxy, Object target, Method method, Object[] args)
      throws Throwable {
    if (method.getName().equals("equals") && method.getParameterCount() == 1) {
      return proxy == args[0];
    }
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }

  private interface Execution {
    Object run() throws Throwable;
  }

  private final class FencedStatement implements InvocationHandler {
    private final Connection connection;
    private final Statement statement;
    // What the prepared SQL does, such as a write or DDL. For a plain Statement, this describes the
    // SQL that addBatch has added, and stays WRITE once a write was added.
    private SqlKind prepared;

    FencedStatement(Connection connection, Statement statement, SqlKind prepared) {
      this.connection = connection;
      this.statement = statement;
      this.prepared = prepared;
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
      String name = method.getName();
      if (name.equals("getConnection")) {
        return connection;
      }
      if (name.startsWith("execute")) {
        SqlKind given = kind(args);
        return execute(
            given != null ? given : prepared,
            statement,
            () -> forward(proxy, statement, method, args));
      }
      if (name.equals("addBatch") && args != null && prepared != SqlKind.WRITE) {
        SqlKind added = kind(args);
        prepared = added == SqlKind.OTHER ? prepared : added;
      }
      return forward(proxy, statement, method, args);
    }
  }
}
