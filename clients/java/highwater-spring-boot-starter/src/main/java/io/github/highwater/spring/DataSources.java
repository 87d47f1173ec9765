package io.github.highwater.spring;

import java.sql.SQLException;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;

/** Finds the data sources behind a data source that wraps others. */
final class DataSources {
  private DataSources() {}

  /** Finds an object in a chain of wrappers. Some wrappers throw if they are not yet configured. */
  static <T> Optional<T> unwrap(DataSource dataSource, Class<T> type) {
    try {
      return dataSource.isWrapperFor(type)
          ? Optional.ofNullable(dataSource.unwrap(type))
          : Optional.empty();
    } catch (SQLException | RuntimeException e) {
      return Optional.empty();
    }
  }

  static boolean routes(DataSource dataSource) {
    return unwrap(dataSource, AbstractRoutingDataSource.class).isPresent();
  }

  /**
   * Reports whether the outer data source is the inner one, or is known to take its connections
   * from it.
   */
  @SuppressWarnings("ReferenceEquality")
  static boolean leadsTo(DataSource outer, DataSource inner) {
    Object from = Proxies.<Object>target(outer);
    Object to = Proxies.<Object>target(inner);
    if (from == to) {
      return true;
    }
    if (from instanceof DelegatingDataSource wrapper && wrapper.getTargetDataSource() != null) {
      return leadsTo(wrapper.getTargetDataSource(), inner);
    }
    if (from instanceof AbstractRoutingDataSource router) {
      DataSource fallback = router.getResolvedDefaultDataSource();
      try {
        return (fallback != null && leadsTo(fallback, inner))
            || router.getResolvedDataSources().values().stream()
                .anyMatch(each -> leadsTo(each, inner));
      } catch (IllegalStateException createsTargetsOnDemand) {
        return false;
      }
    }
    return unwrap(outer, to.getClass()).map(Proxies::<Object>target).orElse(null) == to;
  }
}
