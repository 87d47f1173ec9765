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
   * Without a pool, the work may cast the connection to its driver's class, which a proxy lacks.
   */
  static boolean canWatch(Connection connection) {
    return Stream.of("org.postgresql.", "org.mariadb.", "com.mysql.")
        .noneMatch(connection.getClass().getName()::startsWith);
  }

  /** Returns a proxy with all of the connection's public interfaces. */
  static Connection watch(Connection connection, Claim claim) {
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
