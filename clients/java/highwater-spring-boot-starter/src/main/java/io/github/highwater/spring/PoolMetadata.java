package io.github.highwater.spring;

import org.springframework.boot.jdbc.metadata.DataSourcePoolMetadataProvider;

/**
 * Keeps the metrics {@code jdbc.connections.active} and {@code jdbc.connections.idle}. Boot reads
 * them from a private field of HikariCP's data source, which is empty in a subclass proxy.
 */
final class PoolMetadata {
  /** The name of Boot's bean. Without that bean, its interface may be absent. */
  static final String HIKARI_PROVIDER = "hikariPoolDataSourceMetadataProvider";

  private PoolMetadata() {}

  /** Returns a provider that passes the pools behind the proxies to the given provider. */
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
