package io.github.highwater.spring;

import javax.sql.DataSource;
import org.springframework.aop.scope.ScopedObject;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcAccessor;
import org.springframework.transaction.TransactionManager;

/**
 * Wraps the data sources in proxies with a {@link DataSourceHook}, and reports them and the
 * transaction managers to the {@link Coverage} before a later post-processor can hide them in
 * wrappers. It is among the first post-processors, because an advisor or another post-processor can
 * depend on those beans.
 */
final class FencingPostProcessor implements BeanPostProcessor, PriorityOrdered {
  private final Coverage coverage;

  FencingPostProcessor(Coverage coverage) {
    this.coverage = coverage;
  }

  Coverage coverage() {
    return coverage;
  }

  @Override
  public int getOrder() {
    return LOWEST_PRECEDENCE;
  }

  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (!coverage.isEnabled() || bean instanceof ScopedObject) {
      return bean; // Skip a scoped proxy, because each instance behind it is post-processed too.
    }
    if (bean instanceof DataSource dataSource) {
      return hook(name, dataSource);
    }
    if (PoolMetadata.HIKARI_PROVIDER.equals(name)) {
      return PoolMetadata.behindHooks(bean);
    }
    if (bean instanceof JdbcAccessor template && template.getDataSource() != null) {
      template.setDataSource(withHook(template.getDataSource()));
    } else if (bean instanceof TransactionManager) {
      coverage.addManager(name, bean);
    } else if (Coverage.JPA_PRESENT && PersistenceUnits.startsInBackground(bean)) {
      coverage.jpaStartsInBackground();
    }
    return bean;
  }

  private DataSource hook(String name, DataSource dataSource) {
    if (dataSource instanceof TransactionAwareDataSourceProxy aware
        && aware.getTargetDataSource() != null) {
      // Proxy the data source inside this wrapper instead of the wrapper itself. Spring's
      // transaction managers unwrap a TransactionAwareDataSourceProxy, and would bypass a proxy
      // around it.
      aware.setTargetDataSource(withHook(hook(name, aware.getTargetDataSource())));
      return aware;
    }
    // A data source that wraps one of our proxies needs no proxy of its own, unless it is a
    // HikariCP pool. A pool gets each connection from the inner proxy once, and then lends it many
    // times. The inner proxy would not see the application borrow the connection.
    boolean isPool = dataSource.getClass().getName().equals("com.zaxxer.hikari.HikariDataSource");
    if (!isPool && DataSourceHook.behind(dataSource).isPresent()) {
      return dataSource;
    }
    DataSourceBean bean = coverage.addDataSource(name, dataSource, true);
    return bean.isHooked() ? bean.proxy() : dataSource;
  }

  /**
   * Returns the proxy that intercepts a data source's connections. If no such proxy exists, it
   * returns the data source itself. The proxy of a final class has only the DataSource interface.
   * That proxy cannot replace the bean, but it suffices as the target of one of Spring's wrappers.
   */
  @SuppressWarnings("ReferenceEquality")
  private DataSource withHook(DataSource dataSource) {
    return coverage.dataSources().stream()
        .filter(bean -> bean.target() == dataSource && !DataSources.routes(dataSource))
        .map(DataSourceBean::proxy)
        .findAny()
        .orElse(dataSource);
  }
}
