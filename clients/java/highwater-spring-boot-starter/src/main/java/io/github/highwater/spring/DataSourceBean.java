package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * One of the application's data sources, and whether it is fenced. Its transaction manager decides
 * that. One that has no manager is fenced if its database has a guard.
 */
final class DataSourceBean {
  /** Work under a lease could read outdated data through the bean. */
  static final class Refusal extends IllegalStateException {
    private static final long serialVersionUID = 1;

    private Refusal(String message) {
      super(message);
    }
  }

  private final String name;
  private final DataSource target;
  private final DataSource proxy;
  private final boolean hooked;
  private final boolean managersAreListed;
  private final WeakIdentityMap<Boolean> sealed = new WeakIdentityMap<>();
  private volatile boolean managed;
  private volatile Boolean fenced; // null until it is known
  private volatile boolean otherProduct;
  private volatile boolean refused;
  private volatile DataSource substitute;

  /**
   * Makes the proxy.
   *
   * @param replaceable whether the application can still be given a proxy in the target's place
   */
  DataSourceBean(String name, DataSource target, boolean replaceable, boolean managersAreListed) {
    this.name = name;
    this.target = target;
    this.managersAreListed = managersAreListed;
    var hook = new DataSourceHook(this);
    Optional<Object> standIn =
        replaceable ? Proxies.standIn(target, hook, InfrastructureProxy.class) : Optional.empty();
    hooked = standIn.isPresent();
    proxy =
        (DataSource)
            standIn.orElseGet(
                () ->
                    Proxies.implementing(
                        target, hook, DataSource.class, InfrastructureProxy.class));
  }

  String name() {
    return name;
  }

  DataSource target() {
    return target;
  }

  /** Returns the data source with a hook, which has the target's class only if it is hooked. */
  DataSource proxy() {
    return proxy;
  }

  /** Reports whether the application has the proxy, so that all connections pass the hook. */
  boolean isHooked() {
    return hooked;
  }

  boolean isManaged() {
    return managed;
  }

  /** Records that a manager uses it. If several do, one that is fenced prevails. */
  synchronized void managedBy(boolean fencedManager) {
    fenced = fencedManager || (managed && fenced);
    managed = true;
  }

  /** Records that it is a fenced manager's replica, which work under a lease must not read. */
  synchronized void substituteWith(DataSource primary) {
    managedBy(false);
    substitute = primary;
  }

  Optional<DataSource> substitute() {
    return Optional.ofNullable(substitute);
  }

  /** Takes the role of the instance that a scope has discarded. */
  synchronized void replaces(DataSourceBean previous) {
    if (previous.managed) {
      managedBy(previous.fenced);
      substitute = previous.substitute;
    }
  }

  /** Returns nothing if only the database can tell, and it has not been reached. */
  Optional<Boolean> isFenced() {
    return Optional.ofNullable(fenced);
  }

  /** Reports whether work cannot read a guarded database through it before a seal. */
  boolean sealsOnBorrow() {
    return otherProduct || (hooked && (substitute != null || isFenced().orElse(refused)));
  }

  /**
   * Finds out whether a data source without a manager leads to a guard.
   *
   * @throws Refusal if it leads to a replica, or to several databases
   * @throws UnavailableException if the database cannot be reached
   */
  void inspect() {
    if (inspectRouter()) {
      return;
    }
    try (Connection connection = target.getConnection()) {
      inspect(connection);
    } catch (SQLException e) {
      throw new UnavailableException(
          "cannot reach the database of data source '" + name + "': " + e.getMessage(), e);
    }
  }

  /** Like {@link #inspect()}, on a connection that nothing else uses. */
  void inspect(Connection connection) throws SQLException {
    if (inspectRouter()) {
      return;
    }
    boolean replica;
    try {
      replica = Guards.isReplica(connection);
      if (!replica) {
        Guards.check(lending(connection));
      }
    } catch (IllegalArgumentException | UncheckedSqlException | IllegalStateException noGuard) {
      if (connection.isClosed()) {
        throw new SQLException(noGuard.getMessage(), noGuard);
      }
      otherProduct = noGuard instanceof IllegalArgumentException;
      decide(false);
      return;
    }
    decide(!replica || refuse("it is a replica, which can lack an earlier holder's writes"));
  }

  private boolean inspectRouter() {
    boolean routes = DataSources.routes(target);
    if (routes) {
      decide(refuse("it could seal one database and read another"));
    }
    return routes;
  }

  private synchronized void decide(boolean guarded) {
    if (!managed) {
      fenced = guarded;
    }
  }

  /** An application that lists its managers has declared where its guarded data is. */
  private boolean refuse(String reason) {
    if (managersAreListed) {
      return false;
    }
    refused = true;
    throw new Refusal(
        "work under a lease cannot use data source '"
            + name
            + "': "
            + reason
            + ". Choose a replica with LazyConnectionDataSourceProxy.setReadOnlyDataSource. If work under a lease reads no guarded data through this bean, list the managers to fence in highwater.transactions.managers");
  }

  void markSealed(Lease lease) {
    sealed.put(lease, true);
  }

  /** Makes any missing seal on a connection that has just been borrowed. */
  void ensureSealed(Connection connection, List<Lease> leases) {
    for (Lease lease : leases) {
      if (sealed.get(lease) == null) {
        Guards.of(lending(connection)).seal(lease, Seal.LIMIT);
        markSealed(lease);
      }
    }
  }

  /** Returns a data source that lends a connection without ever closing it. */
  static DataSource lending(Connection connection) {
    return new SingleConnectionDataSource(connection, /* suppressClose= */ true);
  }
}
