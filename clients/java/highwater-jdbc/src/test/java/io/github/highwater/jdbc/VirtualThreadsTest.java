package io.github.highwater.jdbc;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.CancelledException;
import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.OutcomeUnknownException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collections;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs on the node and the databases that servers_test.go prepares. */
@Tag("servers")
@Timeout(180)
@ParameterizedClass
@MethodSource("io.github.highwater.jdbc.FencedTest#urls")
class VirtualThreadsTest {
  private final ExecutorService threads = Executors.newVirtualThreadPerTaskExecutor();
  private final HikariDataSource pool = new HikariDataSource();
  private final String id = UUID.randomUUID().toString();
  private final Client client;
  private final String sleep;

  VirtualThreadsTest(String url) throws Exception {
    client = threads.submit(() -> Client.builder().build()).get(); // it outlives that thread
    sleep = url.startsWith("jdbc:postgresql:") ? "SELECT pg_sleep(1)" : "SELECT SLEEP(1)";
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(2);
  }

  @BeforeEach
  void insertInvoice() {
    fenced(pool, c -> Statements.execute(c, "INSERT INTO invoices VALUES ('" + id + "', 0)"));
  }

  @AfterEach
  void close() {
    client.close();
    threads.close();
    pool.close();
  }

  @Test
  void moreWaitersThanCarrierThreadsLoseNoUpdate() throws Exception {
    int waiters = 300; // the scheduler has at most 256 carriers
    Callable<Object> increment = Executors.callable(() -> fenced(pool, c -> store(c, read(c) + 1)));
    for (Future<?> each : threads.invokeAll(Collections.nCopies(waiters, increment))) {
      each.get();
    }
    assertThat(amount()).isEqualTo(waiters);
  }

  @Test
  void interruptCancelsAWait() throws Exception {
    try (Lease holder = client.hold(id, HoldOptions.noWait())) {
      var wait = new FutureTask<>(() -> catchThrowable(() -> fenced(pool, c -> store(c, 1))));
      Thread waiter = Thread.startVirtualThread(wait);
      while (waiter.getState() != Thread.State.TIMED_WAITING && waiter.isAlive()) {
        Thread.sleep(1);
      }
      waiter.interrupt();
      assertThat(wait.get()).isInstanceOf(CancelledException.class);
      holder.check();
    }
    assertThat(amount()).isZero();
  }

  /** Unlike a platform thread, an interrupted virtual thread closes the socket that it waits on. */
  @Test
  void interruptedStatementRollsBackAndReleasesTheLease() throws Exception {
    Throwable thrown =
        failureOf(
            pool,
            c -> {
              store(c, 1);
              Thread.currentThread().interrupt();
              Statements.queryValue(c, sleep);
            });
    assertThat(thrown).isInstanceOf(EvictedException.class);
    assertThat(client.get(id)).isEmpty();
    assertThat(amount()).isZero();
  }

  @Test
  void interruptedCommitHasAnUnknownOutcome() throws Exception {
    Throwable thrown = null;
    while (thrown == null) { // the response can arrive before the thread has to wait
      Connection real = pool.getConnection();
      Callable<?> commit =
          () -> {
            Thread.currentThread().interrupt();
            real.commit();
            return null;
          };
      thrown = failureOf(FencedTest.lending(real, "commit", commit), c -> store(c, 1));
    }
    assertThat(thrown).isInstanceOf(OutcomeUnknownException.class);
    assertThat(client.get(id)).isEmpty();
  }

  private Throwable failureOf(DataSource source, Fenced.Work work) throws Exception {
    return threads.submit(() -> catchThrowable(() -> fenced(source, work))).get();
  }

  private void fenced(DataSource source, Fenced.Work work) {
    try (Lease lease = client.hold(id, HoldOptions.waitingForever())) {
      Fenced.run(source, lease, work);
    }
  }

  /** Reads under a new lease, whose claim waits for the end of an earlier transaction. */
  private int amount() {
    try (Lease lease = client.hold(id, HoldOptions.waitingForever())) {
      return Fenced.call(pool, lease, this::read);
    }
  }

  private int read(Connection c) throws SQLException {
    return Integer.parseInt(
        Statements.queryValue(c, "SELECT amount FROM invoices WHERE id = '" + id + "'"));
  }

  private void store(Connection c, int amount) throws SQLException {
    Statements.execute(c, "UPDATE invoices SET amount = " + amount + " WHERE id = '" + id + "'");
  }
}
