package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalStateException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.EvictedException;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

@ParameterizedClass
@MethodSource("managers")
class TransactionsTest extends DatabaseFixture {
  TransactionsTest(String url, String manager) {
    super(url, manager);
  }

  static Stream<Arguments> managers() {
    return Stream.of(TestApplication.urls())
        .flatMap(url -> Stream.of(Arguments.of(url, "jdbc"), Arguments.of(url, "jpa")));
  }

  @Test
  void onlyATransactionUnderTheLeaseCanWrite() {
    fenced(status -> add(5));
    assertThatThrownBy(() -> in("REQUIRED", status -> add(50)))
        .hasStackTraceContaining("fence unclaimed");
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void lateWriteIsRefused() {
    leases.run(
        lease,
        () -> {
          successorAdds(7);
          assertFails(
              StaleTokenException.class, "stale-token", () -> in("REQUIRED", status -> add(5)));
        });
    assertThat(amount()).isEqualTo(107);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void evictionHasItsOwnError(boolean flushesAfterwards) {
    assertFails(
        EvictedException.class,
        "evicted",
        () ->
            fenced(status -> {
              add(5);
              successorAdds(7);
              if (flushesAfterwards) {
                add(5);
                status.flush();
              }
            }));
    assertThat(amount()).isEqualTo(107);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void outcomeIsUnknownOnlyIfTheCommitMayHaveBeenSent(boolean flushed) {
    var eviction =
        new TransactionExecutionListener() {
          @Override
          public void beforeCommit(TransactionExecution transaction) {
            if (LeaseScope.leases().contains(lease)) {
              successorAdds(7);
            }
          }
        };
    var listeners =
        context
            .getBean(manager, ConfigurableTransactionManager.class)
            .getTransactionExecutionListeners();
    listeners.add(eviction); // runs after the starter's last check
    boolean sent = flushed || manager.equals("jdbc");
    try {
      assertFails(
          sent ? OutcomeUnknownException.class : EvictedException.class,
          sent ? "unknown" : "evicted",
          () ->
              fenced(status -> {
                add(5);
                if (flushed) {
                  status.flush();
                }
              }));
    } finally {
      listeners.remove(eviction);
    }
    assertThat(amount()).isEqualTo(107);
  }

  @Test
  void workAfterACommitDoesNotSeeTheFinishedTransaction() {
    in(
        "REQUIRED",
        status -> {
          entities.find(Invoice.class, id);
          amount(); // fixes the snapshot at REPEATABLE READ
          TransactionSynchronizationManager.registerSynchronization(
              new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                  successorAdds(7);
                  leases.run(client.takeOver(id), () -> in("REQUIRED", inner -> add(5)));
                }
              });
        });
    assertThat(amount()).isEqualTo(112);
  }

  @Test
  void scopeThatAListenerLeavesOpenEndsWithTheCallbacks() {
    var opened = new ArrayList<LeaseScope>();
    in(
        "REQUIRED",
        status ->
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void afterCompletion(int outcome) {
                    opened.add(leases.tryOpen(id + "/2", HoldOptions.noWait()).orElseThrow());
                  }
                }));
    assertThat(LeaseScope.leases()).isEmpty();
    assertThat(opened.get(0).lease().release()).isTrue();
  }

  @Test
  void leaseCanBeTakenWhereTransactionsAreNotSupported() {
    in(
        "NOT_SUPPORTED",
        status -> {
          amount(); // binds a connection to the thread
          fenced(inner -> add(5));
          assertThat(amount()).isEqualTo(105);
        });
  }

  @Test
  void leaseIsCheckedAfterTheApplicationsCallbacks() {
    assertFails(
        LeaseLostException.class,
        "lease-lost",
        () ->
            fenced(status ->
                TransactionSynchronizationManager.registerSynchronization(
                    new TransactionSynchronization() {
                      @Override
                      public void beforeCommit(boolean readOnly) {
                        add(5);
                        client.expire(id);
                      }
                    })));
    assertThat(amount()).isEqualTo(100);
  }

  @Test
  void failureAfterTheCommitIsNotInDoubt() {
    assertFails(
        IllegalStateException.class,
        "committed",
        () ->
            fenced(status -> {
              add(5);
              TransactionSynchronizationManager.registerSynchronization(
                  new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                      throw new IllegalStateException(
                          new SQLException("another connection broke", "08006"));
                    }
                  });
            }));
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void requiresNewCommitsOnItsOwnWithANewToken() {
    leases.run(
        client.takeOver(id),
        () ->
            in(
                "REQUIRED",
                outer -> {
                  in("REQUIRES_NEW", inner -> add(5));
                  add(50);
                  outer.flush();
                  outer.setRollbackOnly();
                }));
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void refusedRequiresNewResumesTheOuterTransaction() {
    fenced(outer -> {
      var resources = Map.copyOf(TransactionSynchronizationManager.getResourceMap());
      client.expire(id);
      assertFails(
          LeaseLostException.class, "lease-lost", () -> in("REQUIRES_NEW", inner -> add(5)));
      assertThat(TransactionSynchronizationManager.getResourceMap()).isEqualTo(resources);
      outer.setRollbackOnly();
    });
  }

  @Test
  void leaseInsideATransactionIsRefusedBeforeAnythingChanges() {
    fenced(status -> {
      add(5);
      assertThatIllegalStateException()
          .isThrownBy(() -> leases.run(id + "/2", HoldOptions.noWait(), () -> add(50)))
          .withMessageContaining("outside @Transactional");
    });
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void nestedLeasesAreSealedAndAllPresented() {
    var ownSeals = new AtomicInteger();
    var options = HoldOptions.noWait().seal((held, limit) -> ownSeals.incrementAndGet());
    leases.run(
        id + "/2",
        options,
        () ->
            fenced(outer ->
                in(
                    "REQUIRES_NEW",
                    inner -> {
                      add(5);
                      sql.update("INSERT INTO invoices VALUES (?, 0)", id + "/2");
                    })));
    assertThat(amount()).isEqualTo(105);
    assertThat(ownSeals).hasValue(1);
    assertThat(context.getBean(Client.class).get(id + "/2")).isEmpty();
  }

  @Test
  void claimSurvivesAFailedStatementInANestedTransaction() {
    var jdbc =
        new TransactionTemplate(
            context.getBean("jdbc", PlatformTransactionManager.class)); // JPA has no savepoints
    jdbc.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
    leases.run(
        lease,
        () ->
            jdbc.executeWithoutResult(outer -> {
              assertThatThrownBy(() ->
                      jdbc.execute(inner -> sql.update("INSERT INTO invoices VALUES (?, 0)", id)))
                  .isInstanceOf(DuplicateKeyException.class);
              sql.update("UPDATE invoices SET amount = 105 WHERE id = ?", id);
            }));
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void isolationTimeoutAndReadOnlyWork() {
    var template = transaction("REQUIRED");
    template.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
    template.setTimeout(120);
    leases.run(
        client.takeOver(id),
        () -> {
          template.executeWithoutResult(status -> {
            add(2);
            add(3);
          });
          template.setReadOnly(true);
          template.executeWithoutResult(status -> assertThat(amount()).isEqualTo(105));
        });
  }

  /**
   * The same random program writes an unguarded table without a lease, and a guarded one with it.
   */
  @Test
  void withoutARivalTransactionsBehaveAsSpringsOwn() {
    for (int seed = 0; seed < 25; seed++) {
      var plain = new Program(seed, "plain_lines");
      var guarded = new Program(seed, "guarded_lines");
      assertThat(leases.call(lease, guarded::run)).as("seed %d", seed).isEqualTo(plain.run());
    }
  }

  private final class Program {
    private final List<Object> trace = new ArrayList<>();
    private final Random random;
    private final String table;

    Program(int seed, String table) {
      this.random = new Random(seed);
      this.table = table;
    }

    List<Object> run() {
      block("REQUIRED", 0);
      trace.add(
          sql.queryForList(
              "SELECT n FROM " + table + " WHERE id = ? ORDER BY n", Integer.class, id));
      return trace;
    }

    private void block(String propagation, int depth) {
      var template = transaction(propagation);
      // Above this level, MySQL keeps a gap lock after a NESTED rollback, which blocks
      // REQUIRES_NEW.
      template.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
      try {
        template.executeWithoutResult(status -> {
          for (int i = 0; i < 3; i++) {
            step(status, depth);
          }
        });
        trace.add("returned");
      } catch (RuntimeException e) {
        trace.add(e.getClass());
      }
    }

    private void step(TransactionStatus status, int depth) {
      switch (random.nextInt(depth < 2 ? 15 : 10)) {
        case 0 -> status.setRollbackOnly();
        case 1 -> throw new ArithmeticException();
        case 2 -> {
          if (status.hasSavepoint() || status.isNewTransaction()) {
            sql.update("INSERT INTO " + table + " VALUES (?, NULL)", id);
          }
        }
        case 3 ->
            TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                  @Override
                  public void beforeCommit(boolean readOnly) {
                    insert();
                  }

                  @Override
                  public void afterCompletion(int outcome) {
                    trace.add(outcome);
                  }
                });
        case 10 -> block("REQUIRED", depth + 1);
        case 11 -> block("REQUIRES_NEW", depth + 1);
        case 12, 13, 14 -> block("NESTED", depth + 1);
        default -> insert();
      }
    }

    private void insert() {
      sql.update("INSERT INTO " + table + " VALUES (?, ?)", id, random.nextInt());
    }
  }
}
