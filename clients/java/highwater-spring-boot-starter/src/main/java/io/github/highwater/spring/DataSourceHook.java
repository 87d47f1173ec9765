package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.AopConfigException;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.util.ReflectionUtils;

/**
 * Makes a data source bean lend {@link FencedConnection}s to threads with a lease. The proxy is a
 * subclass, so the bean can still be injected by its class. Other threads get the pool's own
 * connections.
 */
final class DataSourceHook implements MethodInterceptor {
  private final DataSource target;
  private final AtomicBoolean active;

  private DataSourceHook(DataSource target, AtomicBoolean active) {
    this.target = target;
    this.active = active;
  }

  /**
   * Returns a proxy with a hook. Returns the data source itself if it leads to another hook, or if
   * no subclass can stand in for it.
   *
   * @param active is set once a fenced manager is known to use the bean. The bean's instances share
   *     it, because a scope can replace one with another.
   */
  static DataSource attach(DataSource dataSource, AtomicBoolean active) {
    if (dataSource instanceof TransactionAwareDataSourceProxy aware
        && aware.getTargetDataSource() != null) {
      // Transaction managers bypass this wrapper, and would not find a hook around it.
      aware.setTargetDataSource(attach(aware.getTargetDataSource(), active));
      return aware;
    }
    if (dataSource instanceof AbstractRoutingDataSource
        || !canSubclass(dataSource.getClass())
        || unwrap(dataSource, DataSourceHook.class).isPresent()) {
      return dataSource;
    }
    // Given the target, Spring would return the proxy in its place, even from unwrap.
    var proxy = new ProxyFactory();
    proxy.setTargetClass(dataSource.getClass());
    proxy.addInterface(InfrastructureProxy.class);
    proxy.setProxyTargetClass(true);
    proxy.addAdvice(new DataSourceHook(dataSource, active));
    try {
      return (DataSource) proxy.getProxy(dataSource.getClass().getClassLoader());
    } catch (AopConfigException invisibleClass) {
      return dataSource;
    }
  }

  /** Activates the hook through which a data source's connections come, if there is one. */
  static void activate(DataSource dataSource) {
    unwrap(dataSource, DataSourceHook.class).ifPresent(hook -> hook.active.set(true));
  }

  /** Returns the data source behind the hook, or the argument if it leads to none. */
  static DataSource behindHook(DataSource dataSource) {
    return unwrap(dataSource, DataSourceHook.class).map(hook -> hook.target).orElse(dataSource);
  }

  /** Finds an object in a chain of wrappers. Some throw if they are not yet configured. */
  static <T> Optional<T> unwrap(DataSource dataSource, Class<T> type) {
    try {
      return dataSource.isWrapperFor(type)
          ? Optional.ofNullable(dataSource.unwrap(type))
          : Optional.empty();
    } catch (SQLException | RuntimeException e) {
      return Optional.empty();
    }
  }

  /** Returns the object behind Spring's subclass proxies, whose own fields are empty. */
  @SuppressWarnings("unchecked")
  static <T> T withoutProxies(T bean) {
    Object target = AopProxyUtils.getSingletonTarget(bean);
    return target == null ? bean : withoutProxies((T) target);
  }

  /** A final method would run on the proxy's empty fields. */
  private static boolean canSubclass(Class<?> type) {
    return !Modifier.isFinal(type.getModifiers())
        && !type.isSealed()
        && Stream.of(ReflectionUtils.getAllDeclaredMethods(type))
            .filter(method -> method.getDeclaringClass() != Object.class)
            .mapToInt(method -> method.getModifiers())
            .noneMatch(m -> Modifier.isFinal(m) && !Modifier.isStatic(m) && !Modifier.isPrivate(m));
  }

  @Override
  public Object invoke(MethodInvocation call) throws Throwable {
    String method = call.getMethod().getName();
    Object[] arguments = call.getArguments();
    if (arguments.length == 1 && arguments[0] == DataSourceHook.class) {
      return method.equals("unwrap") ? this : true;
    }
    if (call.getMethod().getDeclaringClass() == InfrastructureProxy.class) {
      // Code that kept the original must share its transactions with code that has the bean.
      return target;
    }
    // A pool recognizes only its own connections, as in HikariCP's evictConnection.
    Arrays.setAll(arguments, i -> FencedConnection.withoutWrapper(arguments[i]));
    Object result = AopUtils.invokeJoinpointUsingReflection(target, call.getMethod(), arguments);
    if (active.get()
        && method.equals("getConnection")
        && call.getMethod().getReturnType().isInterface()
        && result instanceof Connection connection) {
      List<Lease> leases = LeaseScope.leases();
      return leases.isEmpty() ? connection : FencedConnection.wrap(connection, leases);
    }
    return result;
  }
}
