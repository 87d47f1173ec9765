package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.StaleTokenException;
import io.github.highwater.jdbc.Fenced;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A thread that holds the pool's last connection can take a lease. */
@ParameterizedClass
@MethodSource("io.github.highwater.spring.TransactionsTest#managers")
class HeldConnectionsTest extends DatabaseFixture {
  private final String url;
  private final AtomicBoolean ran = new AtomicBoolean();

  HeldConnectionsTest(String url, String manager) {
    super(url, manager);
    this.url = url;
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void openViewIsSealedOnItsOwnConnection(boolean autoCommit) {
    try (var view = factory.createEntityManager()) {
      TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(view));
      view.unwrap(org.hibernate.Session.class).doWork(held -> held.setAutoCommit(autoCommit));
      view.createQuery("select count(*) from Invoice").getSingleResult();
      successorAdds(7);
      Lease next = client.takeOver(id);
      withFullPool(() ->
          leases.run(
              next,
              () -> {
                requireSealed();
                assertThat(entities.find(Invoice.class, id).amount).isEqualTo(107);
              }));
    } finally {
      TransactionSynchronizationManager.unbindResource(factory);
    }
    assertThat(ran).isTrue();
  }

  @Test
  void callbackIsSealedOnTheFinishedTransactionsConnection() {
    var callback =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            withFullPool(() -> takeOver(HeldConnectionsTest.this::requireSealed));
          }
        };
    in("REQUIRED", status -> TransactionSynchronizationManager.registerSynchronization(callback));
    assertThat(ran).isTrue();
  }

  @Test
  void connectionUnderSupportsIsSealedOn() {
    in(
        "SUPPORTS",
        status -> {
          amount();
          withFullPool(() -> takeOver(this::requireSealed));
        });
    assertThat(ran).isTrue();
  }

  @Test
  void suspendedTransactionLeavesTheSealToTheFirstQuery() {
    Runnable work =
        () -> {
          withFullPool(() -> takeOver(() -> {}));
          takeOver(() -> {
            amount();
            requireSealed();
          });
        };
    in("REQUIRED", outer -> in("NOT_SUPPORTED", status -> work.run()));
    assertThat(ran).isTrue();
  }

  /** The application's own client knows nothing of the fixture's lease, but has later tokens. */
  private void takeOver(Runnable work) {
    leases.run(id, HoldOptions.noWait(), work);
  }

  private void requireSealed() {
    assertThatThrownBy(() -> Fenced.run(new DriverManagerDataSource(url), lease, connection -> {}))
        .isInstanceOf(StaleTokenException.class);
    ran.set(true);
  }

  private void withFullPool(Runnable work) {
    List<Connection> borrowed = new ArrayList<>();
    try {
      while (pool.getHikariPoolMXBean().getActiveConnections() < pool.getMaximumPoolSize()) {
        borrowed.add(pool.getConnection());
      }
      try {
        work.run();
      } finally {
        for (Connection connection : borrowed) {
          connection.close();
        }
      }
    } catch (SQLException e) {
      throw new AssertionError(e);
    }
  }
}
