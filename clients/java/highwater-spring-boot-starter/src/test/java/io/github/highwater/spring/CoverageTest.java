package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.highwater.HoldOptions;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.junit.jupiter.api.Test;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.DependsOn;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;

/** Every transaction manager is fenced or refused. */
class CoverageTest extends CoverageFixture {
  @Test
  void managerThatWaitsForAUserOfLeasesIsFenced() {
    runner
        .withUserConfiguration(Migrated.class)
        .withBean("migration", ConfigurationTest.UsesLeases.class)
        .run(context -> underLease(context, () -> requireSealed(FIRST)));
    assertThat(log)
        .containsExactly("fencing transaction managers [manager] and data sources [pool]");
  }

  @Test
  void leaseThatAManagerWaitsForThrows() {
    runner
        .withUserConfiguration(Migrated.class)
        .withBean("migration", Eager.class)
        .withBean(CoverageTest.class, () -> this)
        .run(context ->
            assertThat(context).getFailure().hasStackTraceContaining("ApplicationRunner"));
  }

  @Test
  void leaseDuringStartupIsFenced() {
    runner
        .withBean(Eager.class)
        .withBean(CoverageTest.class, () -> this)
        .withBean("manager", JdbcTransactionManager.class, () -> manager(FIRST))
        .run(context -> assertThat(context).hasNotFailed());
  }

  @Test
  void managerOfAParentContextIsFenced() {
    new ApplicationContextRunner()
        .withBean("manager", JdbcTransactionManager.class, () -> manager(FIRST))
        .run(parent ->
            runner.withParent(parent).run(child -> underLease(child, () -> requireSealed(FIRST))));
  }

  @Test
  void routerBehindAnotherLibrarysWrapperIsRefused() {
    var wrapper = new ProxyFactory(DataSource.class, (MethodInterceptor) MethodInvocation::proceed);
    wrapper.setTarget(router());
    runner
        .withBean(
            JdbcTransactionManager.class,
            () -> new JdbcTransactionManager((DataSource) wrapper.getProxy()))
        .run(
            context -> assertThat(context).getFailure().hasMessageContaining("routing DataSource"));
  }

  @Test
  void replicaOfALazyProxyLeadsToThePrimaryUnderALease() {
    runner
        .withUserConfiguration(Replicated.class)
        .run(context -> {
          String query = "SELECT pg_is_in_recovery()";
          JdbcTemplate replica = jdbc(context, "replica");
          assertThat(replica.queryForObject(query, Boolean.class)).isTrue();
          underLease(
              context, () -> assertThat(replica.queryForObject(query, Boolean.class)).isFalse());
        });
  }

  @Test
  void applicationWithoutADatabaseIsWarned() {
    runner.run(context -> assertThat(context).hasNotFailed());
    assertThat(log).singleElement().asString().contains("highwater.transactions.enabled=false");
  }

  /** Takes a lease while it is being created. */
  record Eager(LeaseTemplate leases, CoverageTest test) {
    Eager {
      leases.run(test.id, HoldOptions.noWait(), () -> test.requireSealed(FIRST));
    }
  }

  /** Like an {@code EntityManagerFactory}, the pool is created after the migration. */
  static class Migrated {
    @Bean
    @DependsOn("migration")
    DataSource pool() {
      return CoverageTest.pool(FIRST);
    }

    @Bean
    JdbcTransactionManager manager(DataSource pool) {
      return new JdbcTransactionManager(pool);
    }
  }

  static class Replicated {
    @Bean
    DataSource replica() {
      return pool(REPLICA);
    }

    @Bean
    JdbcTransactionManager manager(DataSource replica) {
      var lazy = new LazyConnectionDataSourceProxy(pool(FIRST));
      lazy.setReadOnlyDataSource(replica);
      return new JdbcTransactionManager(lazy);
    }
  }
}
