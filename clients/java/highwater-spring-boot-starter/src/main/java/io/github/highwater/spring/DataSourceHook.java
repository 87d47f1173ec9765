package io.github.highwater.spring;

import io.github.highwater.Lease;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.core.InfrastructureProxy;

/**
 * The advice of a data source's proxy. It lends a thread with leases a {@link FencedConnection},
 * and only once the database is sealed with those leases. Other threads get the pool's own
 * connections.
 */
final class DataSourceHook implements MethodInterceptor {
  private final DataSourceBean bean;

  DataSourceHook(DataSourceBean bean) {
    this.bean = bean;
  }

  /**
   * Returns the {@link DataSourceBean} whose proxy intercepts the given data source's connections,
   * if there is one.
   */
  static Optional<DataSourceBean> behind(DataSource dataSource) {
    return DataSources.unwrap(dataSource, DataSourceBean.class);
  }

  @Override
  public Object invoke(MethodInvocation call) throws Throwable {
    String method = call.getMethod().getName();
    Object[] arguments = call.getArguments();
    if (arguments.length == 1 && arguments[0] == DataSourceBean.class) {
      return method.equals("unwrap") ? bean : true;
    }
    if (call.getMethod().getDeclaringClass() == InfrastructureProxy.class) {
      // Let Spring bind transactions to the original data source, so that code which kept the
      // original shares them with code that has the proxy.
      return bean.target();
    }
    // Unwrap fenced connections in the arguments, because a pool recognizes only its own
    // connections, as in HikariCP's evictConnection.
    Arrays.setAll(arguments, i -> FencedConnection.withoutWrapper(arguments[i]));
    List<Lease> leases = method.equals("getConnection") ? LeaseScope.leases() : List.of();
    return leases.isEmpty() ? call.proceed() : lend(call, leases);
  }

  private Object lend(MethodInvocation call, List<Lease> leases) throws Throwable {
    Optional<DataSource> substitute = bean.substitute();
    if (substitute.isPresent()) {
      return call.getArguments().length == 2
          ? substitute
              .get()
              .getConnection((String) call.getArguments()[0], (String) call.getArguments()[1])
          : substitute.get().getConnection();
    }
    Object result = call.proceed();
    if (!(result instanceof Connection connection)) {
      return result;
    }
    try {
      return bean.seal(connection, leases, Seal.LIMIT)
          ? FencedConnection.wrap(connection, call.getMethod().getReturnType(), leases)
          : connection;
    } catch (SQLException | RuntimeException | Error e) {
      try (connection) {
        throw e;
      }
    }
  }
}
