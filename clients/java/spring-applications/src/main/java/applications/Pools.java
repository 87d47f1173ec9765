package applications;

import com.alibaba.druid.pool.DruidDataSource;
import com.mchange.v2.c3p0.ComboPooledDataSource;
import com.zaxxer.hikari.HikariDataSource;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;

/** The data sources of a generated application. */
final class Pools {
  static final int SIZE = 4;
  private static final int TIMEOUT_MS = 30_000;

  private Pools() {}

  /** Binds properties to the pool as Boot does, so that Spring Cloud refreshes it. */
  @ConfigurationProperties("pool")
  static HikariDataSource bound(HikariDataSource pool) {
    return pool;
  }

  static void define(GenericApplicationContext beans, Design design, Database database) {
    if (design.library() == Design.Library.HIKARI) {
      var pool = new RootBeanDefinition(Pools.class);
      pool.setUniqueFactoryMethodName("bound");
      pool.getConstructorArgumentValues().addGenericArgumentValue(hikari(design, database.url()));
      beans.registerBeanDefinition("pool", pool);
    } else {
      beans.registerBean("pool", DataSource.class, () -> pool(design, database.url()));
    }
    if (design.secondPool()) {
      beans.registerBean(
          "secondPool", HikariDataSource.class, () -> hikari(design, database.url()));
    }
    if (design.wrapper() == Design.Wrapper.LAZY_WITH_REPLICA) {
      beans.registerBean(
          "replica",
          HikariDataSource.class,
          () -> {
            HikariDataSource replica = hikari(design, database.replicaUrl());
            replica.setReadOnly(true);
            return replica;
          });
    }
    if (design.wrapper() != Design.Wrapper.NONE) {
      beans.registerBean("dataSource", DataSource.class, () -> wrapper(design, beans));
    }
    String primary = design.wrapper() == Design.Wrapper.NONE ? "pool" : "dataSource";
    beans.getBeanDefinition(primary).setPrimary(true);
  }

  static String urlByClass(GenericApplicationContext beans, Design design) {
    return switch (design.library()) {
      case HIKARI -> beans.getBean("pool", HikariDataSource.class).getJdbcUrl();
      case DRUID -> beans.getBean("pool", DruidDataSource.class).getUrl();
      case C3P0 -> beans.getBean("pool", ComboPooledDataSource.class).getJdbcUrl();
    };
  }

  private static DataSource pool(Design design, String url) {
    if (design.library() == Design.Library.DRUID) {
      var druid = new DruidDataSource();
      druid.setUrl(url);
      druid.setMaxActive(SIZE);
      druid.setMaxWait(TIMEOUT_MS);
      return druid;
    }
    var c3p0 = new ComboPooledDataSource();
    c3p0.setJdbcUrl(url);
    c3p0.setMaxPoolSize(SIZE);
    c3p0.setCheckoutTimeout(TIMEOUT_MS);
    return c3p0;
  }

  private static HikariDataSource hikari(Design design, String url) {
    var pool = new HikariDataSource();
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(SIZE);
    pool.setMinimumIdle(0);
    pool.setAutoCommit(
        design.pool() == Design.Pool.DEFAULT || design.pool() == Design.Pool.REPEATABLE_READ);
    switch (design.pool()) {
      case DEFAULT -> {}
      case REPEATABLE_READ -> pool.setTransactionIsolation("TRANSACTION_REPEATABLE_READ");
      case SCHEMA -> pool.setSchema("public");
      case INIT_SQL -> pool.setConnectionInitSql("SELECT 1");
      case TEST_QUERY -> pool.setConnectionTestQuery("SELECT 1");
    }
    return pool;
  }

  private static DataSource wrapper(Design design, GenericApplicationContext beans) {
    DataSource pool = beans.getBean("pool", DataSource.class);
    return switch (design.wrapper()) {
      case NONE -> pool;
      case LAZY -> new LazyConnectionDataSourceProxy(pool);
      case LAZY_WITH_REPLICA -> {
        var lazy = new LazyConnectionDataSourceProxy(pool);
        lazy.setReadOnlyDataSource(beans.getBean("replica", DataSource.class));
        yield lazy;
      }
      case TRANSACTION_AWARE -> new TransactionAwareDataSourceProxy(pool);
      case INTERFACE_PROXY -> { // a JDK proxy, as tracing libraries create
        var proxy =
            new ProxyFactory(DataSource.class, (MethodInterceptor) MethodInvocation::proceed);
        proxy.setTarget(pool);
        yield (DataSource) proxy.getProxy();
      }
    };
  }
}
