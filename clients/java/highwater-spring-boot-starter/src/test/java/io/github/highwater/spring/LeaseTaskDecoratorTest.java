package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.LeaseLostException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.task.TaskDecorator;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;

class LeaseTaskDecoratorTest extends DatabaseFixture {
  private final ThreadPoolTaskExecutor executor = new ThreadPoolTaskExecutor(); // has one thread

  LeaseTaskDecoratorTest() {
    super(TestApplication.urls()[0], "jdbc");
    executor.setTaskDecorator(new LeaseTaskDecorator());
    executor.initialize();
  }

  @AfterEach
  void stopExecutor() {
    executor.shutdown();
  }

  @Test
  void taskHasTheLeasesOfItsSubmitterOnly() {
    Runnable job =
        () -> {
          executor.submitCompletable(this::write).join();
          executor.submitCompletable(this::writeInTransaction).join();
          assertThat(executor.submitCompletable(LeaseScope::currentLease).join())
              .isSameAs(LeaseScope.currentLease());
        };
    leases.run(lease, () -> leases.run(id + "/2", HoldOptions.noWait(), job));
    assertThatThrownBy(() -> executor.submit(this::write).get())
        .hasStackTraceContaining("fence unclaimed");
    assertThat(amount()).isEqualTo(112);
  }

  @Test
  void futureFailsAfterALoss() {
    leases.run(
        lease,
        () -> {
          successorAdds(1);
          for (Runnable task : List.<Runnable>of(this::write, this::writeInTransaction)) {
            for (Future<?> future :
                List.of(executor.submit(task), executor.submitCompletable(task))) {
              assertThatThrownBy(future::get).hasCauseInstanceOf(LeaseLostException.class);
            }
          }
        });
    assertThat(amount()).isEqualTo(101);
  }

  @Test
  void taskThatRunsOnItsSubmittersThreadJoinsItsTransaction() {
    fenced(status -> {
      new LeaseTaskDecorator().decorate(this::write).run();
      assertThat(LeaseScope.currentLease()).isSameAs(lease);
    });
    assertThat(amount()).isEqualTo(105);
  }

  @Test
  void starterInstallsNoDecorator() {
    assertThat(context.getBeansOfType(TaskDecorator.class)).isEmpty();
  }

  @Test
  void asyncMethodIsFenced() {
    try (var async = new AnnotationConfigApplicationContext(JobThreads.class, Worker.class)) {
      leases.run(lease, () -> async.getBean(Worker.class).run(this::write).join());
    }
    assertThat(amount()).isEqualTo(105);
  }

  private void write() {
    add(5);
  }

  private void writeInTransaction() {
    in("REQUIRED", status -> add(7));
  }

  @EnableAsync
  static class JobThreads {
    @Bean(defaultCandidate = false)
    ThreadPoolTaskExecutor jobExecutor() {
      var threads = new ThreadPoolTaskExecutor();
      threads.setTaskDecorator(new LeaseTaskDecorator());
      return threads;
    }
  }

  static class Worker {
    @Async("jobExecutor")
    CompletableFuture<Void> run(Runnable work) {
      work.run();
      return CompletableFuture.completedFuture(null);
    }
  }
}
