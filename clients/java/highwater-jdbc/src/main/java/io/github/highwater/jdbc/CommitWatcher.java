package io.github.highwater.jdbc;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.stream.Stream;

/**
 * A proxy of the work's connection that records in the {@link Claim} when the work commits or
 * closes it. Asking the server afterwards is not always possible: the session may have ended, or
 * one of the work's statements may still be streaming its result.
 */
final class CommitWatcher implements InvocationHandler {
  private final Connection target;
  private final Claim claim;
  private final Set<Statement> statements =
      Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  CommitWatcher(Connection target, Claim claim) {
    this.target = target;
    this.claim = claim;
  }

  /**
   * Reports whether a proxy can stand in for the connection. The work may cast a connection to its
   * driver's or pool's class, which a proxy lacks. Only JDK proxies and HikariCP's connections
   * offer nothing beyond their interfaces.
   */
  static boolean canWatch(Connection connection) {
    Class<?> type = connection.getClass();
    return Proxy.isProxyClass(type) || type.getName().startsWith("com.zaxxer.hikari.");
  }

  /** Returns a proxy with the connection's public interfaces, or else the connection itself. */
  Connection connection() {
    if (!canWatch(target)) {
      return target;
    }
    Stream<Class<?>> declared =
        Stream.<Class<?>>iterate(target.getClass(), Objects::nonNull, Class::getSuperclass)
            .flatMap(type -> Stream.of(type.getInterfaces()));
    Class<?>[] interfaces =
        Stream.concat(Stream.of(Connection.class), declared)
            .filter(type -> Modifier.isPublic(type.getModifiers()) && !type.isSealed())
            .distinct()
            .toArray(Class<?>[]::new);
    return (Connection)
        Proxy.newProxyInstance(target.getClass().getClassLoader(), interfaces, this);
  }

  /**
   * Closes the work's statements. Connector/J refuses every statement, even a rollback, until a
   * streaming result is closed.
   */
  void closeStatements(Throwable reason) {
    for (Statement statement : List.copyOf(statements)) {
      try {
        statement.close();
      } catch (SQLException e) {
        reason.addSuppressed(e);
      }
    }
  }

  @Override
  @SuppressWarnings("ReferenceEquality") // a proxy equals only itself
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "equals" -> {
        return proxy == args[0];
      }
      // Treat a close like a commit. The work may have sent COMMIT as SQL, and once the connection
      // is closed, the server cannot be asked whether it has.
      case "commit", "close", "abort" -> claim.markPartlyCommitted();
      case "setAutoCommit" -> {
        if ((Boolean) args[0]) {
          claim.markPartlyCommitted();
        }
      }
      default -> {}
    }
    try {
      Object result = method.invoke(target, args);
      if (result instanceof Statement statement) {
        statements.add(statement);
      }
      return result;
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }
}
