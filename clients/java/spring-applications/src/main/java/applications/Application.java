package applications;

import jakarta.persistence.EntityManagerFactory;
import java.util.function.Function;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.scheduling.concurrent.ExecutorConfigurationSupport;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.event.TransactionalEventListener;

/** A Spring Boot application whose beans follow a {@link Design}. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
@Import(Application.Jobs.class)
class Application {
  /** An event whose listener runs after the commit. */
  record Committed(Runnable action) {}

  static class Jobs {
    @SchedulerLock(name = "#{#name}")
    public void locked(String name, Runnable work) {
      work.run();
    }

    /**
     * A job whose lockAtLeastFor exceeds the cluster's limit of 24 h. It can never get its lease,
     * but that must not keep the application from starting.
     */
    @SchedulerLock(name = "weekly", lockAtLeastFor = "48h", lockAtMostFor = "72h")
    public void weekly() {}

    @TransactionalEventListener
    public void on(Committed event) {
      event.action().run();
    }
  }

  static ConfigurableApplicationContext start(Design design, Database database, boolean fencing) {
    // Exclude auto-configurations by their class names in both Boot 3.5 and Boot 4. Boot ignores
    // the names that it lacks.
    String excluded = "org.springframework.boot.autoconfigure.batch.BatchAutoConfiguration";
    if (design.manager() != Design.Manager.JPA) {
      excluded +=
          ",org.springframework.boot.autoconfigure.orm.jpa.HibernateJpaAutoConfiguration"
              + ",org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration";
    }
    return new SpringApplicationBuilder(Application.class)
        .properties(
            "spring.main.banner-mode=off",
            "spring.main.web-application-type=none",
            "spring.data.jpa.repositories.enabled=false",
            "spring.autoconfigure.exclude=" + excluded,
            "spring.jpa.properties.hibernate.connection.handling_mode=DELAYED_ACQUISITION_AND_"
                + (design.hibernateReleasesConnections() ? "RELEASE_AFTER_TRANSACTION" : "HOLD"),
            "spring.cloud.refresh.enabled=" + design.refreshes(),
            "pool.pool-name=accounts",
            "highwater.timeout=" + (design.poolFillsUp() ? "5s" : "60s"),
            "highwater.transactions.managers=" + design.listedManagers(),
            "highwater.transactions.enabled=" + fencing)
        .initializers((GenericApplicationContext context) -> define(context, design, database))
        .run();
  }

  private static void define(GenericApplicationContext beans, Design design, Database database) {
    beans.registerBean("jobThreads", ExecutorConfigurationSupport.class, () -> threads(design));
    beans.registerBean(Design.class, () -> design);
    Pools.define(beans, design, database);
    OtherSource.define(beans, design.other(), database);
    EarlyUsers.define(beans, design);
    if (design.batchMetadata() == Design.BatchMetadata.BEAN) {
      beans.registerBean(
          "metadataManager",
          JdbcTransactionManager.class,
          () -> new JdbcTransactionManager(beans.getBean(DataSource.class)));
    }
    Class<? extends PlatformTransactionManager> type =
        switch (design.manager()) {
          case DATA_SOURCE ->
              manager(
                  beans,
                  DataSourceTransactionManager.class,
                  DataSource.class,
                  DataSourceTransactionManager::new);
          case JDBC ->
              manager(
                  beans,
                  JdbcTransactionManager.class,
                  DataSource.class,
                  JdbcTransactionManager::new);
          case JPA ->
              manager(
                  beans,
                  JpaTransactionManager.class,
                  EntityManagerFactory.class,
                  JpaTransactionManager::new);
        };
    switch (design.injection()) {
      case BY_INTERFACE -> {}
      case BY_CLASS ->
          beans.registerBean(
              "report",
              String.class,
              () -> beans.getBean("transactionManager", type) + Pools.urlByClass(beans, design));
      case INTO_ADVISOR ->
          beans.registerBean(
              Advisor.class,
              () -> {
                beans.getBean(PlatformTransactionManager.class);
                return new NameMatchMethodPointcutAdvisor(
                    (MethodInterceptor) MethodInvocation::proceed);
              });
    }
  }

  private static <M, D> Class<M> manager(
      GenericApplicationContext beans, Class<M> type, Class<D> dependency, Function<D, M> create) {
    beans.registerBean(
        "transactionManager",
        type,
        () -> create.apply(beans.getBean(dependency)),
        definition -> definition.setPrimary(true));
    return type;
  }

  private static ExecutorConfigurationSupport threads(Design design) {
    ExecutorConfigurationSupport threads =
        design.shutdown() == Design.Shutdown.EXECUTOR_WAITS
            ? new ThreadPoolTaskExecutor()
            : new ThreadPoolTaskScheduler();
    threads.setWaitForTasksToCompleteOnShutdown(true);
    threads.setAwaitTerminationSeconds(
        design.shutdown() == Design.Shutdown.NOTHING_WAITS ? 0 : 180);
    return threads;
  }
}
