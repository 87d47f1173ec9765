package applications;

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.spring.LeaseScope;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.SplittableRandom;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.springframework.cloud.context.refresh.ContextRefresher;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Tests the Spring Boot starter on applications that are generated from the seeds in the arguments.
 * Without a competing holder, an application must behave as it does with fencing off. With a
 * competing holder, the result must be right, or the call must throw.
 * clients/java/applications_test.go prepares the servers.
 */
public final class Comparison {
  private static final int BALANCE = 100;

  private final Client rival = Client.builder().build();
  private final Database plain = new Database("plain", null);
  private final Database guarded = new Database("guarded", rival);
  private int applications;
  private int failures;
  private int runs;

  private Comparison() {}

  /**
   * Tests one generated application for each seed, prints each failed check, and exits with 1 if
   * there is one. An argument is a seed, or "simple" for the simplest application with each kind of
   * {@link OtherSource}.
   */
  public static void main(String[] arguments) {
    var comparison = new Comparison();
    comparison.check("a database without a guard", comparison::missingGuardIsRefusedAtStartup);
    OtherSource.Kind[] kinds = OtherSource.Kind.values();
    for (String argument : arguments) {
      if (argument.equals("simple")) {
        for (OtherSource.Kind kind : kinds) {
          comparison.run("simple " + kind, Design.simple(kind), new SplittableRandom(0));
        }
      } else {
        long seed = Long.parseLong(argument);
        var random = new SplittableRandom(seed);
        // Choose the kind of OtherSource by the seed, so that consecutive seeds cover all kinds.
        Design design = Design.generate(random, kinds[Math.floorMod(seed, kinds.length)]);
        comparison.run("seed " + seed, design, random);
      }
    }
    System.out.printf(
        "%d applications, %d jobs, %d failures%n",
        comparison.applications, comparison.runs, comparison.failures);
    System.exit(comparison.failures == 0 ? 0 : 1);
  }

  private void run(String name, Design design, SplittableRandom random) {
    System.out.println(name + ": " + design);
    applications++;
    check(name, () -> compare(name, design, Program.generate(random, design)));
  }

  private void compare(String name, Design design, List<Program> programs) {
    List<Program.Outcome> expected;
    try (var off = Application.start(design, plain, false)) {
      expected =
          programs.stream().map(each -> each.alone().run(off, design, plain, false)).toList();
    }
    try (var on = Application.start(design, guarded, true)) {
      for (int i = 0; i < programs.size(); i++) {
        // Refresh Spring Cloud's beans after the first job, which has started the pool.
        if (design.refreshes() && i == 1) {
          check("a refresh", () -> on.getBean(ContextRefresher.class).refresh());
        }
        Program program = programs.get(i);
        // Only the last job uses the application's additional data source. Before that job runs,
        // check that the earlier jobs have left that data source alone.
        if (program.access() == Work.Access.OTHER_SOURCE) {
          check(name + ": an unused data source", () -> otherSourceWasLeftAlone(on));
        }
        compare(name, design, program, on, expected.get(i));
      }
      if (design.openInView()) {
        check("requests that fill the pool", () -> everyRequestWrites(on));
      }
      if (design.poolFillsUp()) {
        check("a full pool", () -> jobWaitsForAFullPool(on));
      }
      check(design.shutdown(), () -> leaseOutlivesItsJob(on, design));
    }
  }

  /**
   * Runs one job with fencing on, both alone and while another holder competes for its resource.
   * Compares each result with {@code off}, the job's result with fencing off. If all are correct,
   * prints the runs that succeeded, so that the output of two Highwater versions can be compared.
   */
  private void compare(
      String name,
      Design design,
      Program program,
      ConfigurableApplicationContext on,
      Program.Outcome off) {
    List<Program> variants = new ArrayList<>(List.of(program.alone()));
    // Add the variants with a competing holder only if the job succeeds with fencing off. A job
    // that fails anyway may fail before the competing holder gets to write.
    if (off.failure() == null) {
      variants.addAll(program.contested());
      if (program.access().reliesOnTheSeal() && !program.readsLaggingReplica(design)) {
        variants.add(Program.afterStalledPredecessor(program.access()));
      }
    }
    int failuresBefore = failures;
    List<Program> succeeded = new ArrayList<>();
    for (Program each : variants) {
      check(
          each,
          () -> {
            Program.Outcome got = each.run(on, design, guarded, true);
            if (got.failure() == null) {
              succeeded.add(each);
            } else if (each.readsLaggingReplica(design)
                && stackTrace(got.failure()).contains("it is a replica")) {
              return;
            }
            switch (each.competitor()) {
              case NEVER -> requireSame(got, off);
              case BEFORE_THE_LEASE, AFTER_THE_READ -> requireRight(each, got, off);
              case STALLED_PREDECESSOR -> requireSuccess(got);
            }
          });
    }
    runs += 1 + variants.size();
    if (failures == failuresBefore) {
      succeeded.forEach(each -> System.out.println("SUCCEEDED " + name + ": " + each));
    }
  }

  private static void otherSourceWasLeftAlone(ConfigurableApplicationContext context) {
    int borrows = context.getBean(OtherSource.class).borrows();
    if (borrows != 0) {
      throw new AssertionError("it was asked for " + borrows + " connections, want none");
    }
  }

  private static void requireSame(Program.Outcome on, Program.Outcome off) {
    if (!on.state().equals(off.state()) || !Objects.equals(cause(on), cause(off))) {
      throw new AssertionError(
          "got %s and failure %s, want %s and failure %s as with fencing off"
              .formatted(on.state(), cause(on), off.state(), cause(off)),
          on.failure());
    }
  }

  private static void requireSuccess(Program.Outcome outcome) {
    if (outcome.failure() != null) {
      throw outcome.failure();
    }
  }

  private static void requireRight(Program program, Program.Outcome got, Program.Outcome alone) {
    Database.State state = got.state();
    int withJob = alone.state().total() + Database.COMPETITORS_AMOUNT;
    int least = got.failure() == null ? withJob : BALANCE + Database.COMPETITORS_AMOUNT;
    if (state.total() < least
        || state.total() > withJob
        || state.tags().contains("rival") != program.onChildren()) {
      throw new AssertionError(
          "got %s, want the competitor's writes and a total of %d to %d"
              .formatted(state, least, withJob),
          got.failure());
    }
    if (got.failure() != null
        && program.competitor() == Program.Competitor.BEFORE_THE_LEASE
        && !program.access().readsEarly()) {
      throw new AssertionError("the job failed after the competitor had left", got.failure());
    }
  }

  private void missingGuardIsRefusedAtStartup() {
    if (plain.url().startsWith("jdbc:mariadb:")) {
      // Skip this check on MariaDB, where one guard serves all databases of the server, so there is
      // no database without a guard.
      return;
    }
    try {
      Application.start(Design.simple(OtherSource.Kind.NONE), plain, true).close();
    } catch (IllegalStateException e) {
      if (e.getMessage().contains("highwater fence install")) {
        return;
      }
      throw e;
    }
    throw new AssertionError("the application started, want a refusal");
  }

  private void everyRequestWrites(ConfigurableApplicationContext context) {
    List<Integer> totals = Requests.fillThePool(context, guarded);
    if (totals.stream().anyMatch(total -> total != BALANCE + Work.AMOUNT)) {
      throw new AssertionError("got the totals " + totals + ", want each request's write");
    }
  }

  /**
   * Checks that a seal waits for a free connection while all of the pool's connections are in use.
   * They stay in use for longer than the client's timeout of 5 s, but not for as long as the pool's
   * own timeout.
   */
  private static void jobWaitsForAFullPool(ConfigurableApplicationContext context) {
    var pool = context.getBean("pool", HikariDataSource.class);
    var ran = new AtomicBoolean();
    try {
      List<Connection> borrowed = new ArrayList<>();
      while (borrowed.size() < Pools.SIZE) {
        borrowed.add(pool.getConnection());
      }
      var job = startJob(context, UUID.randomUUID().toString(), () -> ran.set(true));
      Wait.until(
          "the seal to wait", () -> pool.getHikariPoolMXBean().getThreadsAwaitingConnection() > 0);
      job.copy().exceptionally(failure -> null).completeOnTimeout(null, 6, TimeUnit.SECONDS).join();
      for (Connection connection : borrowed) {
        connection.close();
      }
      job.join();
    } catch (SQLException e) {
      throw new IllegalStateException(e);
    }
    if (!ran.get()) {
      throw new AssertionError("the job was skipped");
    }
  }

  private void leaseOutlivesItsJob(ConfigurableApplicationContext context, Design design) {
    Object threads = context.getBean("jobThreads");
    ExecutorService executor =
        threads instanceof ThreadPoolTaskScheduler scheduler
            ? scheduler.getScheduledExecutor()
            : ((ThreadPoolTaskExecutor) threads).getThreadPoolExecutor();
    var closed = new AtomicBoolean();
    BooleanSupplier lastMoment =
        design.shutdown() == Design.Shutdown.NOTHING_WAITS ? closed::get : executor::isShutdown;
    String name = UUID.randomUUID().toString();
    var started = new AtomicBoolean();
    var job =
        startJob(
            context,
            name,
            () -> {
              started.set(true);
              Wait.until("the shutdown", lastMoment);
              LeaseScope.currentLease().check();
            });
    Wait.until("the job to start", () -> started.get() || job.isDone());
    context.close();
    closed.set(true);
    job.join();
    rival.hold(name, HoldOptions.noWait()).close(); // fails unless the job has released its lease
  }

  private static CompletableFuture<Void> startJob(
      ConfigurableApplicationContext context, String name, Runnable work) {
    Application.Jobs jobs = context.getBean(Application.Jobs.class);
    return CompletableFuture.runAsync(
        () -> jobs.locked(name, work), context.getBean("jobThreads", Executor.class));
  }

  private void check(Object subject, Runnable test) {
    try {
      test.run();
    } catch (RuntimeException | Error e) {
      failures++;
      System.out.println("FAILED " + subject);
      Stream.<Throwable>iterate(e, Objects::nonNull, Throwable::getCause)
          .forEach(cause -> System.out.println("  " + cause));
      Stream.of(NestedExceptionUtils.getMostSpecificCause(e).getStackTrace())
          .limit(12)
          .forEach(frame -> System.out.println("    at " + frame));
    }
  }

  private static Class<?> cause(Program.Outcome outcome) {
    return outcome.failure() == null
        ? null
        : NestedExceptionUtils.getMostSpecificCause(outcome.failure()).getClass();
  }

  static String stackTrace(Throwable error) {
    var text = new StringWriter();
    error.printStackTrace(new PrintWriter(text));
    return text.toString();
  }
}
