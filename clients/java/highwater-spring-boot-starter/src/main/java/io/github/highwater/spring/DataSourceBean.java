package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.Guards;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * One of the application's data sources, and whether it is fenced. Its transaction manager decides
 * that. One that has no manager is left alone until work under a lease borrows a connection, and is
 * fenced if that connection can seal. Without a hook, borrows go unseen, so it is sealed ahead.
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
  private final WeakIdentityMap<Boolean> missedSeal = new WeakIdentityMap<>();
  private volatile boolean managed;
  private volatile Access access; // null until it is known, and always for a router
  private volatile Boolean lacksManager; // likewise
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
  boolean seal(Connection connection, List<Lease> leases, Duration limit) throws SQLException {
    Access known = access;
    Access found = known != null ? known : Access.of(connection);
    boolean routes = known == null && DataSources.routes(target); // the next one may lead elsewhere
    List<Lease> missing = routes ? leases : unsealed(leases);
    try {
      if (found == Access.WRITER) {
        missing.forEach(lease -> Guards.of(lending(connection)).seal(lease, limit));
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
      sealThroughOthers(connection, missing, limit);
    }
    if (found == Access.WRITER && missing.stream().anyMatch(each -> missedSeal.get(each) != null)) {
      throw new IllegalStateException(
          "data source '%s' was unavailable when the work read through another that cannot seal, so that read may be outdated; take the lease again"
              .formatted(name));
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
    if ((found == Access.REPLICA || found == Access.UNKNOWN_REPLICA) && !warned) {
      warned = true;
      LOG.log(
          Level.WARNING,
          "work can read outdated data from data source '%s': it is a replica. %s"
              .formatted(name, Coverage.REPLICA_REMEDY));
    }
  }

  /** Seals for a connection that cannot. Any data source that can seal may lead to its database. */
  private void sealThroughOthers(Connection reader, List<Lease> leases, Duration limit)
      throws SQLException {
    for (DataSourceBean other : coverage.dataSources()) {
      if ((other.isFenced() || !(other.isKnown() || DataSources.routes(other.target)))
          && !other.unsealed(leases).isEmpty()
          && (other.managed || lacksManager(reader))) {
        try (Connection connection = other.target.getConnection()) {
          other.seal(connection, leases, limit);
        } catch (SQLException | RuntimeException e) {
          if (other.isFenced()) {
            throw e;
          }
          // It may well have no guard, so only work that goes on to use one there must fail.
          leases.forEach(lease -> other.missedSeal.put(lease, true));
        }
      }
    }
  }

  /** Reports whether a connection may lead to a guarded primary that no manager seals. */
  private boolean lacksManager(Connection connection) throws SQLException {
    Boolean lacks = lacksManager;
    if (lacks == null) {
      boolean hasManager = DatabaseIdentity.of(connection).filter(coverage::hasManager).isPresent();
      Access found = Access.of(connection); // also ends the transaction of the previous query
      lacks = !hasManager && (found == Access.WRITER || found == Access.READER);
      lacksManager = DataSources.routes(target) ? null : lacks;
    }
    return lacks;
  }

  /** Reports whether the work could read it before any seal, unless it is sealed ahead. */
  boolean needsSealAhead() {
    return !hooked
        && !managed
        && !Objects.equals(lacksManager, false)
        && !DataSources.routes(target);
  }

  /** Finds out whether it needs a seal ahead, if that is still unknown. */
  void inspect() {
    if (lacksManager == null) {
      sealAhead(List.of(), Seal.LIMIT);
    }
  }

  /** Seals before the work starts, if no hook will see the work's first borrow. */
  void sealAhead(List<Lease> leases, Duration limit) {
    if (!needsSealAhead()) {
      return;
    }
    try (Connection connection = target.getConnection()) {
      if (lacksManager(connection) && !leases.isEmpty()) {
        seal(connection, leases, limit);
      }
    } catch (SQLException e) {
      throw new UnavailableException(
          "cannot reach data source '%s', which has no proxy and so is needed before work under a lease starts: %s. To let work run without it, wrap it as in new DelegatingDataSource(pool)"
              .formatted(name, e.getMessage()),
          e);
    }
  }

  /** Returns a data source that lends a connection without ever closing it. */
  static DataSource lending(Connection connection) {
    return new SingleConnectionDataSource(connection, /* suppressClose= */ true);
  }
}
