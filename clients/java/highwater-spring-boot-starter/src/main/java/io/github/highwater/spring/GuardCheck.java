package io.github.highwater.spring;

import io.github.highwater.UnavailableException;
import io.github.highwater.jdbc.UncheckedSqlException;
import java.lang.System.Logger.Level;
import java.util.stream.Stream;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.jdbc.core.JdbcOperations;
import org.springframework.transaction.TransactionException;

/**
 * Refuses at startup a database on which all work under a lease would fail. It runs after the
 * migrations, which may install the guard, and before scheduled jobs start.
 */
final class GuardCheck implements SmartInitializingSingleton {
  private final ConfigurableListableBeanFactory beans;

  GuardCheck(ConfigurableListableBeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public void afterSingletonsInstantiated() {
    // An application that uses only the client, as for sequences, needs no guard.
    if (Stream.of(beans.getBeanNamesForType(LeaseTemplate.class))
        .anyMatch(name -> beans.getDependentBeans(name).length > 0)) {
      // With lazy initialization, the migrations run only once a bean depends on them.
      beans.getBeansOfType(JdbcOperations.class);
      beans.getBean(LeaseTemplate.class).databases().forEach(GuardCheck::check);
    }
  }

  private static void check(String manager, GuardedDatabase database) {
    try {
      database.checkServer();
    } catch (UnavailableException | TransactionException e) {
      // Without the starter, the application would start during an outage too.
      System.getLogger("io.github.highwater")
          .log(Level.WARNING, "cannot check the guard of transaction manager '" + manager + "'", e);
    } catch (IllegalArgumentException e) {
      throw FencingPostProcessor.cannotFence(
          manager,
          e.getMessage()
              + ". In tests on another database, set highwater.transactions.enabled=false",
          e);
    } catch (UncheckedSqlException | IllegalStateException e) {
      throw FencingPostProcessor.cannotFence(manager, e.getMessage(), e);
    }
  }
}
