package io.github.highwater.jdbc;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * Tells a claim when the work commits or closes its connection. The server cannot be asked about
 * that once the session has ended.
 */
final class CommitWatcher implements InvocationHandler {
  private final Connection target;
  private final Claim claim;

  private CommitWatcher(Connection target, Claim claim) {
    this.target = target;
    this.claim = claim;
  }

  /**
   * The work may cast a connection to its driver's or pool's class, which a proxy lacks. Only these
   * classes offer nothing beyond their interfaces.
   */
  static boolean canWatch(Connection connection) {
    Class<?> type = connection.getClass();
    return Proxy.isProxyClass(type) || type.getName().startsWith("com.zaxxer.hikari.");
  }

  /** Returns a proxy with the connection's public interfaces, or else the connection itself. */
  static Connection watch(Connection connection, Claim claim) {
    if (!canWatch(connection)) {
      return connection;
    }
    Stream<Class<?>> declared =
        Stream.<Class<?>>iterate(connection.getClass(), Objects::nonNull, Class::getSuperclass)
            .flatMap(type -> Stream.of(type.getInterfaces()));
    Class<?>[] interfaces =
        Stream.concat(Stream.of(Connection.class), declared)
            .filter(type -> Modifier.isPublic(type.getModifiers()) && !type.isSealed())
            .distinct()
            .toArray(Class<?>[]::new);
    return (Connection)
        Proxy.newProxyInstance(
            connection.getClass().getClassLoader(),
            interfaces,
            new CommitWatcher(connection, claim));
  }

  @Override
  @SuppressWarnings("ReferenceEquality") // a proxy equals only itself
  public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
    switch (method.getName()) {
      case "equals" -> {
        return proxy == args[0];
      }
      // Closing hides any earlier commit that was sent as SQL.
      case "commit", "close", "abort" -> claim.markPartlyCommitted();
      case "setAutoCommit" -> {
        if ((Boolean) args[0]) {
          claim.markPartlyCommitted();
        }
      }
      default -> {}
    }
    try {
      return method.invoke(target, args);
    } catch (InvocationTargetException e) {
      throw e.getCause();
    }
  }
}
