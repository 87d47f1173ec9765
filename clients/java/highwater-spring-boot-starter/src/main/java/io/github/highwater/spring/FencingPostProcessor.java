package io.github.highwater.spring;

import javax.sql.DataSource;
import org.springframework.aop.scope.ScopedObject;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.PriorityOrdered;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.support.JdbcAccessor;
import org.springframework.transaction.TransactionManager;

/**
 * Hooks the data sources, and reports them and the transaction managers to the {@link Coverage}
 * before a later post-processor can hide them in wrappers. It is among the first post-processors,
 * because an advisor or another post-processor can depend on those beans.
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
      return bean; // a scope's instances come here too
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
      // Transaction managers bypass this wrapper, and would not find a hook around it.
      aware.setTargetDataSource(withHook(hook(name, aware.getTargetDataSource())));
      return aware;
    }
    // A pool that HikariCP fills from a hooked data source lends its connections without that hook.
    boolean isPool = dataSource.getClass().getName().equals("com.zaxxer.hikari.HikariDataSource");
    if (!isPool && DataSourceHook.behind(dataSource).isPresent()) {
      return dataSource;
    }
    DataSourceBean bean = coverage.addDataSource(name, dataSource, true);
    return bean.isHooked() ? bean.proxy() : dataSource;
  }

  /**
   * Returns the hooked proxy of a data source, if it has one. A proxy cannot replace a bean of a
   * final class, but Spring's classes need only the interface.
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
