package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.Guards;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import javax.sql.DataSource;
import org.springframework.core.InfrastructureProxy;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/**
 * One of the application's data sources, and whether it is fenced, which means that it is sealed
 * and its writes present tokens.
 *
 * <p>A data source with a transaction manager is fenced if that manager is. Any other is left alone
 * until work under a lease borrows a connection, and is fenced if that connection can seal. A data
 * source that could not be wrapped in a proxy is sealed before the work starts, because nothing
 * sees the work borrow its connections.
 *
 * <p>Only the fenced state is final. A database can become writable or get a guard, so each lease
 * examines an unfenced data source again. While its server or session is read-only, each borrow
 * also costs one query.
 */
final class DataSourceBean {
  private static final Logger LOG = System.getLogger("io.github.highwater");
  private static final Duration WAIT_FOR_POSSIBLE_GUARD = Duration.ofSeconds(3);

  private final String name;
  private final DataSource target;
  private final DataSource proxy;
  private final boolean hooked;
  private final Coverage coverage;
  private final WeakIdentityMap<Boolean> sealed = new WeakIdentityMap<>();
  private final WeakIdentityMap<Boolean> missedPostgresSeal = new WeakIdentityMap<>();
  private final WeakIdentityMap<Boolean> missedMysqlSeal = new WeakIdentityMap<>();
  private final WeakIdentityMap<Boolean> lentUnfenced = new WeakIdentityMap<>();
  private final Probe probe = new Probe(this::borrowAndExamine);
  private volatile boolean managed;
  // Whether this data source's connections can seal, and if not, why. It is null until that is
  // known. It stays null for a routing data source without a manager, whose connections can lead to
  // different databases.
  private volatile Access access;
  // What the database last allowed a connection to do, such as sealing or only reading. Unlike
  // this.access, it does not depend on whether this data source's transaction manager presents
  // tokens. examine() sets it only for a database that may be a guarded primary.
  private volatile Access lastSeen;
  // Whether a fenced transaction manager uses the same database, and so seals it. Null until known.
  private volatile Boolean hasManager;
  private volatile boolean warned;
  private volatile DataSource substitute;

  /**
   * Creates the entry for the data source {@code target}. {@code replaceable} says that the
   * application has not received the data source yet, and so can be given a proxy instead.
   */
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
            standIn.orElseGet(() ->
                Proxies.implementing(target, hook, DataSource.class, InfrastructureProxy.class));
  }

  String name() {
    return name;
  }

  DataSource target() {
    return target;
  }

  /**
   * Returns a proxy of the data source that passes each connection through a {@link
   * DataSourceHook}. The result has the target's class only if {@link #isHooked} is true.
   */
  DataSource proxy() {
    return proxy;
  }

  /**
   * Reports whether the application uses {@link #proxy()} in place of the data source, so that all
   * connections pass through the {@link DataSourceHook}.
   */
  boolean isHooked() {
    return hooked;
  }

  boolean isManaged() {
    return managed;
  }

  /**
   * Records that a transaction manager uses this data source. The data source is fenced if any of
   * its managers is.
   */
  synchronized void managedBy(boolean fencedManager) {
    access = fencedManager || (managed && isFenced()) ? Access.WRITER : Access.READER;
    managed = true;
  }

  /**
   * Records that this data source is the replica of a database whose transactions present tokens.
   * Work under a lease must not read the replica, and uses {@code primary} instead.
   */
  synchronized void substituteWith(DataSource primary) {
    managedBy(false);
    substitute = primary;
  }

  Optional<DataSource> substitute() {
    return Optional.ofNullable(substitute);
  }

  /**
   * Copies the settings that a transaction manager gave to this bean's previous instance, which a
   * Spring scope has discarded.
   */
  synchronized void replaces(DataSourceBean previous) {
    if (previous.managed) {
      managedBy(previous.isFenced());
      substitute = previous.substitute;
    }
  }

  /**
   * Reports whether {@link #isFenced} has been decided. If it has not, only a connection can tell.
   */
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
   * Makes sure that the database is sealed with the leases, before the work uses a connection that
   * it has just borrowed. Returns whether the connection's writes must present tokens.
   */
  boolean seal(Connection connection, List<Lease> leases, Duration limit) throws SQLException {
    // Do not cache what is learned about a routing data source, because its next connection may
    // lead to another database.
    boolean routes = access == null && DataSources.routes(target);
    List<Lease> newcomers =
        routes ? leases : leases.stream().filter(each -> lentUnfenced.get(each) == null).toList();
    Access found = access;
    if (found == null
        || (!managed
            && found != Access.WRITER
            && (!newcomers.isEmpty() || found.isOutdatedBy(connection)))) {
      found = examine(connection);
      refuseOrWarn(found);
    }
    if (found == Access.WRITER) {
      sealOn(connection, routes ? leases : unsealed(leases), limit);
      return true;
    }
    if (found.needsAnotherSealer() && !newcomers.isEmpty()) {
      sealThroughOthers(connection, newcomers, limit);
    }
    newcomers.forEach(lease -> lentUnfenced.put(lease, true));
    if (!routes && found != Access.NONE) {
      markSealMissed(connection, newcomers);
    }
    return false;
  }

  private void markSealMissed(Connection reader, List<Lease> leases) throws SQLException {
    for (Lease lease : leases) {
      missedSeal(reader).put(lease, true);
    }
  }

  /**
   * Returns the leases whose work may have read the connection's database while this data source
   * could not be sealed. They are kept by database product, not by server, because two servers of
   * one product can share their data through replication.
   */
  private WeakIdentityMap<Boolean> missedSeal(Connection connection) throws SQLException {
    return DatabaseIdentity.isPostgres(connection) ? missedPostgresSeal : missedMysqlSeal;
  }

  private void sealOn(Connection connection, List<Lease> leases, Duration limit)
      throws SQLException {
    leases.forEach(lease -> Guards.of(lending(connection)).seal(lease, limit));
    for (Lease lease : leases) {
      if (missedSeal(connection).get(lease) != null) {
        throw new IllegalStateException(
            "data source '%s' was unavailable or could not seal when the work first read, so that read may be outdated; take the lease again"
                .formatted(name));
      }
    }
    leases.forEach(this::markSealed);
  }

  private Access examine(Connection connection) throws SQLException {
    Access found = Access.of(connection);
    if (mayBeGuardedPrimary(found)) {
      lastSeen = found;
    }
    if (!DataSources.routes(target)) {
      remember(found);
    }
    return found;
  }

  private synchronized void remember(Access found) {
    if (!managed && !isFenced()) {
      access = isRefused(found) ? null : found;
    }
  }

  private Access borrowAndExamine() throws SQLException {
    try (Connection connection = target.getConnection()) {
      return examine(connection);
    }
  }

  private boolean isRefused(Access found) {
    return found == Access.REPLICA && !coverage.listsManagers();
  }

  private void refuseOrWarn(Access found) {
    if (isRefused(found)) {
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

  /**
   * Seals through the application's other data sources, because the work's connection, {@code
   * reader}, cannot seal. Each data source that can seal is used, because any of them may lead to
   * the reader's database.
   */
  private void sealThroughOthers(Connection reader, List<Lease> leases, Duration limit)
      throws SQLException {
    for (DataSourceBean other : coverage.dataSources()) {
      List<Lease> missing = other.unsealed(leases);
      boolean maySeal = other.managed ? other.isFenced() : !DataSources.routes(other.target);
      if (other.equals(this) || missing.isEmpty() || !maySeal) {
        continue;
      }
      if (!other.managed && !lacksManager(reader)) {
        continue;
      }
      if (other.isFenced() || other.provesToBeWriter(lastSeen)) {
        try (Connection connection = other.target.getConnection()) {
          other.sealOn(connection, missing, limit);
        }
      } else {
        // The other data source cannot seal now. Do not fail yet, because it may have no guard at
        // all. Record the missed seal, so that the work fails if it later uses a guard there.
        other.markSealMissed(reader, missing);
      }
    }
  }

  /**
   * Reports whether this data source can seal, and borrows a connection to find out if necessary.
   * {@code reader} describes the connection that the work is reading from. If the database hides
   * from that connection whether it has a guard, it usually has none. In that case, this method
   * waits only briefly to borrow a connection.
   */
  private boolean provesToBeWriter(Access reader) {
    if (access != null && access != Access.READ_ONLY && access != Access.REPLICA) {
      // An earlier connection has already shown whether this data source can seal, so do not
      // connect again. That result is checked again only when the work itself borrows from this
      // data source.
      return isFenced();
    }
    return probe.findsWriter(
        reader == Access.UNKNOWN_PRIMARY
            ? WAIT_FOR_POSSIBLE_GUARD
            : Guards.of(target).connectionWait());
  }

  /**
   * Reports whether the connection may lead to a guarded primary database that no fenced
   * transaction manager uses. Such a database is not sealed when the lease is acquired.
   */
  private boolean lacksManager(Connection connection) throws SQLException {
    if (hasManager != null && !DataSources.routes(target)) {
      return !hasManager && mayBeGuardedPrimary(lastSeen);
    }
    boolean shared = DatabaseIdentity.of(connection).filter(coverage::hasManager).isPresent();
    // Find out what the connection can do. Access.of also ends any transaction that the query for
    // the database's identity has begun.
    Access found = Access.of(connection);
    lastSeen = found;
    hasManager = shared;
    return !shared && mayBeGuardedPrimary(found);
  }

  private static boolean mayBeGuardedPrimary(Access access) {
    return access == Access.WRITER || access.needsAnotherSealer();
  }

  /**
   * Reports whether this data source must be sealed before the work starts, because the work could
   * otherwise read it before any seal.
   */
  boolean needsSealAhead() {
    return !hooked
        && !managed
        && (hasManager == null || (!hasManager && mayBeGuardedPrimary(lastSeen)))
        && !DataSources.routes(target);
  }

  /** Connects once, to find out whether this data source must be sealed before the work starts. */
  void inspect() {
    if (hasManager == null) {
      sealAhead(List.of(), Seal.LIMIT);
    }
  }

  /**
   * Seals before the work starts, if no {@link DataSourceHook} will see the work borrow a
   * connection.
   */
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
