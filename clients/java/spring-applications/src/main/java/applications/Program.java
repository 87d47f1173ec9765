package applications;

import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.random.RandomGenerator;
import java.util.stream.Stream;
import org.springframework.context.ApplicationContext;

/** One job of a generated application. Each run works on a new row of the table "accounts". */
record Program(
    Work.Access access,
    String propagation,
    Trigger trigger,
    Competitor competitor,
    boolean onChildren) {
  /** When another holder writes. */
  enum Competitor {
    NEVER,
    BEFORE_THE_LEASE,
    AFTER_THE_READ,
    STALLED_PREDECESSOR
  }

  /** The failure is null if the job returned. */
  record Outcome(Database.State state, RuntimeException failure) {}

  /** Returns a program for every way in which the application can reach its database. */
  static List<Program> generate(RandomGenerator random, Design design) {
    List<Program> programs = new ArrayList<>();
    for (Work.Access access : Work.Access.values()) {
      if (design.supports(access)) {
        programs.add(
            new Program(
                access,
                Design.pick(
                    random, "REQUIRED", "REQUIRES_NEW", "NESTED", "SUPPORTS", "NOT_SUPPORTED"),
                trigger(random, design, access),
                random.nextInt(3) == 0 ? Competitor.AFTER_THE_READ : Competitor.BEFORE_THE_LEASE,
                random.nextBoolean()));
      }
    }
    return programs;
  }

  private static Trigger trigger(RandomGenerator random, Design design, Work.Access access) {
    Trigger trigger = Design.pick(random, Trigger.values());
    // A Spring Batch step hangs inside a transaction, so it cannot be started after another
    // transaction's commit: such a Trigger runs the job with REQUIRES_NEW.
    boolean hangs = access == Work.Access.JPA_BATCH;
    // A job that commits its own connection cannot run inside a transaction either, if the data
    // source is a transaction-aware proxy. The proxy would give the job the connection of Spring's
    // transaction, and the job's commit would be refused.
    boolean commitsEarly =
        access == Work.Access.OWN_CONNECTION
            && design.wrapper() == Design.Wrapper.TRANSACTION_AWARE;
    return (hangs || commitsEarly) && trigger.followsATransaction() ? Trigger.ANNOTATION : trigger;
  }

  /**
   * Returns this job, and two variants in which another holder writes before the job takes its
   * lease. In one, that holder updates the account's row. In the other, it inserts rows into the
   * account's child tables. The variants run quickly, because they evict nobody.
   */
  List<Program> contested() {
    return Stream.of(
            new Program(access, propagation, trigger, Competitor.BEFORE_THE_LEASE, false),
            new Program(access, propagation, trigger, Competitor.BEFORE_THE_LEASE, true),
            this)
        .distinct()
        .toList();
  }

  /** Returns a job that reads before it presents a token, so that only the seal protects it. */
  static Program afterStalledPredecessor(Work.Access access) {
    return new Program(
        access, "REQUIRED", Trigger.ANNOTATION, Competitor.STALLED_PREDECESSOR, false);
  }

  /**
   * Reports whether the job reads from a lagging replica. The starter may refuse such a job even
   * when it has no competitor.
   */
  boolean readsLaggingReplica(Design design) {
    return access == Work.Access.OTHER_SOURCE && design.other() == OtherSource.Kind.LAGGING_REPLICA;
  }

  Program alone() {
    return new Program(access, propagation, trigger, Competitor.NEVER, onChildren);
  }

  /**
   * Runs the job on a new account, and returns the account's state and the job's failure. A job
   * that is triggered after a commit runs with {@code REQUIRES_NEW}, because it would otherwise
   * join the finished transaction.
   */
  Outcome run(ApplicationContext context, Design design, Database database, boolean guarded) {
    String id = UUID.randomUUID().toString();
    database.createAccount(id);
    if (design.wrapper() == Design.Wrapper.LAZY_WITH_REPLICA || readsLaggingReplica(design)) {
      database.freezeReplica(id);
    }
    var competed = new AtomicBoolean();
    Runnable compete =
        () -> {
          if (!competed.getAndSet(true)) {
            database.compete(id, onChildren);
          }
        };
    Runnable nothing = () -> {};
    RuntimeException failure = null;
    Runnable afterRead =
        switch (competitor) {
          case NEVER, BEFORE_THE_LEASE -> nothing;
          case AFTER_THE_READ -> compete;
          case STALLED_PREDECESSOR -> database.stallAsHolder(id);
        };
    try (var work = new Work(context, id, afterRead)) {
      Runnable job = work.prepare(access, propagation);
      trigger.run(
          context,
          work,
          design.manager() == Design.Manager.JPA,
          id,
          competitor == Competitor.BEFORE_THE_LEASE ? compete : nothing,
          trigger.followsATransaction() ? () -> work.in("REQUIRES_NEW", job) : job,
          guarded ? () -> requireRejection(work) : nothing);
    } catch (RuntimeException e) {
      failure = e;
    }
    return new Outcome(database.state(id), failure);
  }

  private static void requireRejection(Work work) {
    try {
      work.overwrite();
    } catch (RuntimeException e) {
      if (Comparison.stackTrace(e).contains("fence unclaimed")) {
        return;
      }
      throw e;
    }
    throw new AssertionError("an unrelated write after the request committed with the job's token");
  }
}
