package applications;

import java.util.random.RandomGenerator;

/** The configuration of a generated application. */
record Design(
    Pool pool,
    Wrapper wrapper,
    Manager manager,
    Injection injection,
    Shutdown shutdown,
    boolean poolFillsUp,
    boolean hibernateReleasesConnections,
    Library library,
    EarlyUser earlyUser,
    BatchMetadata batchMetadata,
    boolean openInView,
    boolean refreshes,
    boolean secondPool,
    OtherSource.Kind other) {
  /**
   * The connection pool library. Druid and c3p0 are hard to proxy: Druid's pool has a final method
   * and returns its own connection class, and c3p0's pool class is final.
   */
  enum Library {
    HIKARI,
    DRUID,
    C3P0
  }

  /** A bean that uses leases, and that Spring must create before the transaction manager. */
  enum EarlyUser {
    NONE,
    ENTITY_LISTENER,
    MIGRATION
  }

  /**
   * Whether Spring Batch records its progress through a JDBC transaction manager in addition to the
   * JPA manager, and whether that manager is a bean.
   */
  enum BatchMetadata {
    NONE,
    BEAN,
    NOT_A_BEAN
  }

  /**
   * The connection pool's settings. SCHEMA, INIT_SQL and TEST_QUERY turn auto-commit off, so that
   * the pool's own statements leave a transaction open.
   */
  enum Pool {
    DEFAULT,
    REPEATABLE_READ,
    SCHEMA,
    INIT_SQL,
    TEST_QUERY
  }

  enum Wrapper {
    NONE,
    LAZY,
    LAZY_WITH_REPLICA,
    TRANSACTION_AWARE,
    INTERFACE_PROXY
  }

  enum Manager {
    DATA_SOURCE,
    JDBC,
    JPA
  }

  /** How other beans depend on the pool and the transaction manager. */
  enum Injection {
    BY_INTERFACE,
    BY_CLASS,
    INTO_ADVISOR
  }

  enum Shutdown {
    SCHEDULER_WAITS,
    EXECUTOR_WAITS,
    NOTHING_WAITS
  }

  /** Returns a design with the given kind of additional data source, and otherwise the defaults. */
  static Design simple(OtherSource.Kind other) {
    return new Design(
        Pool.DEFAULT,
        Wrapper.NONE,
        Manager.JDBC,
        Injection.BY_INTERFACE,
        Shutdown.NOTHING_WAITS,
        false,
        false,
        Library.HIKARI,
        EarlyUser.NONE,
        BatchMetadata.NONE,
        false,
        false,
        false,
        other);
  }

  static Design generate(RandomGenerator random, OtherSource.Kind other) {
    Pool pool = pick(random, Pool.values());
    Wrapper wrapper = pick(random, Wrapper.values());
    Manager manager = pick(random, Manager.DATA_SOURCE, Manager.JDBC, Manager.JPA, Manager.JPA);
    if (manager == Manager.JPA && wrapper == Wrapper.TRANSACTION_AWARE) {
      // Avoid JPA over a transaction-aware proxy, which would make Hibernate's connection a proxy
      // for itself.
      wrapper = Wrapper.LAZY_WITH_REPLICA;
    }
    boolean jpa = manager == Manager.JPA;
    Library library = pick(random, Library.HIKARI, Library.HIKARI, Library.DRUID, Library.C3P0);
    boolean hikari = library == Library.HIKARI;
    return new Design(
        hikari ? pool : Pool.DEFAULT,
        wrapper,
        manager,
        pick(random, Injection.values()),
        pick(random, Shutdown.values()),
        hikari && random.nextInt(6) == 0,
        random.nextBoolean(),
        library,
        jpa ? pick(random, EarlyUser.values()) : pick(random, EarlyUser.NONE, EarlyUser.MIGRATION),
        jpa ? pick(random, BatchMetadata.values()) : BatchMetadata.NONE,
        jpa && random.nextBoolean(),
        hikari && random.nextBoolean(),
        random.nextBoolean(),
        other);
  }

  boolean supports(Work.Access access) {
    if (access == Work.Access.JPA_EARLY_PERSISTENCE_CONTEXT && !hibernateReleasesConnections) {
      // This combination is documented as unsupported: the job would write on a connection that
      // Hibernate has kept from before the lease.
      return false;
    }
    if (library == Library.C3P0 && wrapper == Wrapper.NONE && access.writesOutsideSpring()) {
      // A limit that the starter logs at startup: c3p0's final class cannot be proxied, so writes
      // outside Spring's transactions get no token.
      return false;
    }
    if (access == Work.Access.SECOND_POOL) {
      return secondPool;
    }
    if (access == Work.Access.OTHER_SOURCE) {
      return other != OtherSource.Kind.NONE;
    }
    return !access.needsJpa() || manager == Manager.JPA;
  }

  /** Returns the value of highwater.transactions.managers. */
  String listedManagers() {
    if (other != OtherSource.Kind.ON_DEMAND_ROUTER) {
      return "";
    }
    return "transactionManager" + (batchMetadata == BatchMetadata.BEAN ? ",metadataManager" : "");
  }

  @SafeVarargs
  static <T> T pick(RandomGenerator random, T... choices) {
    return choices[random.nextInt(choices.length)];
  }
}
