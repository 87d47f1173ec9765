package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.highwater.OutcomeUnknownException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Inside a JPA transaction, a JDBC manager commits on the same connection. */
@ParameterizedClass
@MethodSource("io.github.highwater.spring.TestApplication#urls")
class TwoManagersTest extends DatabaseFixture {
  TwoManagersTest(String url) {
    super(url, "jpa");
  }

  @ParameterizedTest
  @ValueSource(strings = {"bean", "not a bean", "read-only"})
  void outerTransactionContinuesAfterEachInnerOne(String kind) {
    var inner =
        kind.equals("not a bean")
            ? new TransactionTemplate(new JdbcTransactionManager(pool))
            : inner();
    inner.setReadOnly(kind.equals("read-only"));
    fenced(outer -> {
      for (int i = 0; i < 2; i++) {
        add(5);
        outer.flush();
        inner.executeWithoutResult(status -> amount());
      }
      add(5);
    });
    assertThat(amount()).isEqualTo(115);
  }

  @Test
  void successorBetweenThePartsMakesTheOutcomeUnknown() {
    var takeOver =
        new TransactionSynchronization() {
          @Override
          public void afterCommit() {
            successorAdds(7);
          }
        };
    assertFails(
        OutcomeUnknownException.class,
        "unknown",
        () ->
            fenced(outer -> {
              add(5);
              outer.flush();
              inner()
                  .executeWithoutResult(status ->
                      TransactionSynchronizationManager.registerSynchronization(takeOver));
              add(50);
            }));
    assertThat(amount()).isEqualTo(112);
  }

  @Test
  void lossAfterAnInnerCommitIsNotReportedAsARollback() {
    assertFails(
        OutcomeUnknownException.class,
        "unknown",
        () ->
            fenced(outer -> {
              add(5);
              outer.flush();
              inner().executeWithoutResult(status -> {});
              add(50);
              client.expire(id);
            }));
    assertThat(amount()).isEqualTo(105);
  }

  private TransactionTemplate inner() {
    return new TransactionTemplate(context.getBean("jdbc", PlatformTransactionManager.class));
  }
}
