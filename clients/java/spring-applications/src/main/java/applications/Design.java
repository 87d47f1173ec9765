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
  /** Druid's pool has a final method and lends connections of its own class. c3p0's is final. */
  enum Library {
    HIKARI,
    DRUID,
    C3P0
  }

  /** A bean that uses leases, and that the transaction manager waits for. */
  enum EarlyUser {
    NONE,
    ENTITY_LISTENER,
    MIGRATION
  }

  /** The JDBC manager with which Spring Batch records its progress, beside the JPA manager. */
  enum BatchMetadata {
    NONE,
    BEAN,
    NOT_A_BEAN
  }

  /** All but the first two turn auto-commit off, and leave a transaction open. */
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

  /** Returns a design with the default of everything else. */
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
      wrapper = Wrapper.LAZY_WITH_REPLICA; // Hibernate's connection would be a proxy for itself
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
      return false; // a documented limit: it would write on a connection from before the lease
    }
    if (library == Library.C3P0 && wrapper == Wrapper.NONE && access.writesOutsideSpring()) {
      return false; // a limit that is logged at startup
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
