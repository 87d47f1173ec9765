package io.github.highwater.spring;

import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;

/**
 * Keeps the metrics {@code jdbc.connections.active} and {@code jdbc.connections.idle}. Boot reads
 * them from a private field of HikariCP's data source, which is empty in a subclass proxy.
 */
final class PoolMetadata {
  /**
   * The bean name of Spring Boot's provider of HikariCP metrics. The bean is recognized by its
   * name, because its interface may not be on the class path of an application that lacks the bean.
   */
  static final String HIKARI_PROVIDER = "hikariPoolDataSourceMetadataProvider";

  private PoolMetadata() {}

  /**
   * Wraps a provider of pool metrics so that it receives the real pools instead of their proxies.
   */
  static Object behindHooks(Object bean) {
    if (bean instanceof DataSourcePoolMetadataProvider provider) {
      return (DataSourcePoolMetadataProvider)
          dataSource ->
              provider.getDataSourcePoolMetadata(
                  DataSourceHook.behind(dataSource).map(DataSourceBean::target).orElse(dataSource));
    }
    return bean;
  }
}
