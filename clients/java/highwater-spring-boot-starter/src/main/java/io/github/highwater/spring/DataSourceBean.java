package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * One of the application's data sources, and whether it is fenced. Its transaction manager decides
 * that. One that has no manager is left alone until work under a lease borrows a connection, and is
 * fenced if that connection can seal.
 */
final class DataSourceBean {
  private static final Logger LOG = System.getLogger("io.github.highwater");
  private static final String READ_ONLY_TRANSACTION = "25006";

  private final String name;
  private final DataSource target;
  private final DataSource proxy;
  private final boolean hooked;
  private final Coverage coverage;
  private final WeakIdentityMap<Boolean> sealed = new WeakIdentityMap<>();
  private volatile boolean managed;
  private volatile Access access; // null until it is known, and always for a router
  private volatile boolean warned;
  private volatile DataSource substitute;

  /** The bean is replaceable if the application can still be given a proxy in its place. */
  DataSourceBean(String name, DataSource target, boolean replaceable, Coverage coverage) {
    this.name = name;
    this.target = target;
    this.coverage = coverage;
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
    access = fencedManager || (managed && isFenced()) ? Access.WRITER : Access.READER;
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
      managedBy(previous.isFenced());
      substitute = previous.substitute;
    }
  }

  /** Reports false if only a connection can tell whether it is fenced. */
  boolean isKnown() {
    return access != null;
  }

  boolean isFenced() {
    return access == Access.WRITER;
  }

  void markSealed(Lease lease) {
    sealed.put(lease, true);
  }

  private List<Lease> unsealed(List<Lease> leases) {
    return leases.stream().filter(lease -> sealed.get(lease) == null).toList();
  }

  /**
   * Makes any missing seal for a connection that was just borrowed. Returns whether to fence it.
   */
  boolean seal(Connection connection, List<Lease> leases) throws SQLException {
    Access known = access;
    Access found = known != null ? known : Access.of(connection);
    boolean routes = known == null && DataSources.routes(target); // the next one may lead elsewhere
    List<Lease> missing = routes ? leases : unsealed(leases);
    try {
      if (found == Access.WRITER) {
        missing.forEach(lease -> Guards.of(lending(connection)).seal(lease, Seal.LIMIT));
      }
    } catch (UncheckedSqlException e) {
      if (known != null || !READ_ONLY_TRANSACTION.equals(e.getCause().getSQLState())) {
        throw e;
      }
      found = Access.READER; // the session is read-only, which the driver does not know
    }
    if (known == null) {
      refuseOrWarn(found);
      access = routes ? access : found;
    }
    if (found == Access.READER && !missing.isEmpty()) {
      sealThroughOthers(missing);
    }
    missing.forEach(this::markSealed);
    return found == Access.WRITER;
  }

  private void refuseOrWarn(Access found) {
    if (found == Access.REPLICA && !coverage.listsManagers()) {
      throw new IllegalStateException(
          "work under a lease cannot use data source '%s': it is a replica of a guarded database. %s. If the work reads no guarded data there, list the managers to fence %s"
              .formatted(name, Coverage.REPLICA_REMEDY, Coverage.IN_THE_LIST));
    }
    if (found == Access.REPLICA || found == Access.UNKNOWN_REPLICA) {
      warnOnce("it is a replica. " + Coverage.REPLICA_REMEDY);
    } else if (found == Access.READER
        && coverage.dataSources().stream().anyMatch(other -> other != this && !other.managed)) {
      warnOnce("it cannot seal. If its database has a guard but no transaction manager, add one");
    }
  }

  private void warnOnce(String reason) {
    if (!warned) {
      warned = true;
      LOG.log(
          Level.WARNING, "work can read outdated data from data source '" + name + "': " + reason);
    }
  }

  /** Makes the managers' seals that were put off. Without a manager, it tries every data source. */
  private void sealThroughOthers(List<Lease> leases) throws SQLException {
    for (DataSourceBean other : coverage.dataSources()) {
      if ((other.managed || coverage.databases().isEmpty())
          && (other.isFenced() || !(other.isKnown() || DataSources.routes(other.target)))
          && !other.unsealed(leases).isEmpty()) {
        try {
          other.proxy.getConnection().close();
        } catch (SQLException | RuntimeException e) {
          if (other.isFenced()) { // any other may well have no guard
            throw e;
          }
        }
      }
    }
  }

  /** Returns a data source that lends a connection without ever closing it. */
  static DataSource lending(Connection connection) {
    return new SingleConnectionDataSource(connection, /* suppressClose= */ true);
  }
}
