package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.testing.TestClient;
import io.micrometer.core.instrument.MeterRegistry;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Gives each test its own invoice of 100, and a lease on it that the test can take away. */
@Tag("servers")
@Timeout(300)
abstract class DatabaseFixture {
  final TestClient client = new TestClient();
  final String id = UUID.randomUUID().toString();
  final Lease lease = client.hold(id, HoldOptions.noWait());
  final ConfigurableApplicationContext context;
  final LeaseTemplate leases;
  final HikariDataSource pool;
  final JdbcTemplate sql;
  final EntityManagerFactory factory;
  final EntityManager entities;
  final String manager;

  DatabaseFixture(String url, String manager) {
    this.manager = manager;
    context = TestApplication.shared(url);
    leases = context.getBean(LeaseTemplate.class);
    pool = context.getBean(HikariDataSource.class);
    sql = new JdbcTemplate(pool);
    factory = context.getBean(EntityManagerFactory.class);
    entities = SharedEntityManagerCreator.createSharedEntityManager(factory);
  }

  @BeforeEach
  void insertInvoice() {
    fenced(status -> sql.update("INSERT INTO invoices VALUES (?, 100)", id));
  }

  @AfterEach
  void nothingStaysBound() {
    client.close();
    assertThat(LeaseScope.leases()).isEmpty();
    assertThat(TransactionSynchronizationManager.getResourceMap()).isEmpty();
    assertThat(ManagedTransaction.bound()).isEmpty();
    assertThat(pool.getHikariPoolMXBean().getActiveConnections()).isZero();
  }

  TransactionTemplate transaction(String propagation) {
    var template =
        new TransactionTemplate(context.getBean(manager, PlatformTransactionManager.class));
    template.setPropagationBehaviorName("PROPAGATION_" + propagation);
    return template;
  }

  void in(String propagation, Consumer<TransactionStatus> work) {
    transaction(propagation).executeWithoutResult(work);
  }

  void fenced(Consumer<TransactionStatus> work) {
    leases.run(lease, () -> in("REQUIRED", work));
  }

  /** With JPA, the write stays pending until the commit. */
  void add(int amount) {
    if (manager.equals("jpa")) {
      entities.find(Invoice.class, id).amount += amount;
    } else {
      sql.update("UPDATE invoices SET amount = amount + ? WHERE id = ?", amount, id);
    }
  }

  void successorAdds(int amount) {
    CompletableFuture.runAsync(
            () -> leases.run(client.takeOver(id), () -> in("REQUIRED", status -> add(amount))))
        .join();
  }

  int amount() {
    return sql.queryForObject("SELECT amount FROM invoices WHERE id = ?", Integer.class, id);
  }

  void assertFails(Class<?> type, String outcome, Runnable work) {
    var counter =
        context
            .getBean(MeterRegistry.class)
            .get("highwater.client.transactions")
            .tag("outcome", outcome)
            .functionCounter();
    double before = counter.count();
    assertThatThrownBy(work::run).isInstanceOf(type);
    assertThat(counter.count()).as(outcome).isEqualTo(before + 1);
  }
}
