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
    boolean hibernateReleasesConnections) {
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

  static Design generate(RandomGenerator random) {
    Pool pool = pick(random, Pool.values());
    Wrapper wrapper = pick(random, Wrapper.values());
    Manager manager = pick(random, Manager.DATA_SOURCE, Manager.JDBC, Manager.JPA, Manager.JPA);
    if (manager == Manager.JPA && wrapper == Wrapper.TRANSACTION_AWARE) {
      wrapper = Wrapper.LAZY_WITH_REPLICA; // Hibernate's connection would be a proxy for itself
    }
    return new Design(
        pool,
        wrapper,
        manager,
        pick(random, Injection.values()),
        pick(random, Shutdown.values()),
        random.nextInt(6) == 0,
        random.nextBoolean());
  }

  boolean supports(Work.Access access) {
    if (access == Work.Access.JPA_EARLY_PERSISTENCE_CONTEXT && !hibernateReleasesConnections) {
      return false; // a documented limit: it would write on a connection from before the lease
    }
    return !access.needsJpa() || manager == Manager.JPA;
  }

  @SafeVarargs
  static <T> T pick(RandomGenerator random, T... choices) {
    return choices[random.nextInt(choices.length)];
  }
}
