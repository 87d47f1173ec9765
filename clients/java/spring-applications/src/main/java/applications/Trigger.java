package applications;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.spring.LeaseScope;
import io.github.highwater.spring.LeaseTemplate;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.context.ApplicationContext;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;

/** The ways in which applications run a job under a lease. */
enum Trigger {
  TEMPLATE,
  ANNOTATION,
  DIRECT_LOCK,
  JOB_THREAD,
  HELPER_THREAD,
  REQUEST_THEN_WORKER,
  TEMPLATE_IN_CALLBACK,
  TEMPLATE_IN_LISTENER,
  ANNOTATION_IN_LISTENER;

  /**
   * Runs a job, and throws its failure.
   *
   * @param before runs just before the lease is taken
   * @param unrelated other work, which only REQUEST_THEN_WORKER runs: on the thread that took the
   *     lock, after its web request has ended and before a worker thread runs the job
   */
  void run(
      ApplicationContext context,
      Work work,
      boolean jpa,
      String name,
      Runnable before,
      Runnable job,
      Runnable unrelated) {
    LeaseTemplate leases = context.getBean(LeaseTemplate.class);
    Executor threads = context.getBean("jobThreads", Executor.class);
    Runnable template = () -> leases.run(name, HoldOptions.noWait(), job);
    Runnable annotation = () -> context.getBean(Application.Jobs.class).locked(name, job);
    if (!followsATransaction()) {
      before.run();
    }
    switch (this) {
      case TEMPLATE -> template.run();
      case ANNOTATION -> annotation.run();
      case DIRECT_LOCK -> unlockAfter(lock(context, name), job);
      case JOB_THREAD -> CompletableFuture.runAsync(annotation, threads).join();
      case HELPER_THREAD ->
          leases.run(
              name,
              HoldOptions.noWait(),
              () -> {
                Lease lease = LeaseScope.currentLease();
                CompletableFuture.runAsync(() -> leases.run(lease, job), threads).join();
              });
      case REQUEST_THEN_WORKER -> {
        var request = new ServletRequestAttributes(new MockHttpServletRequest());
        RequestContextHolder.setRequestAttributes(request);
        SimpleLock lock = lock(context, name);
        Lease lease = LeaseScope.currentLease();
        RequestContextHolder.resetRequestAttributes();
        request.requestCompleted();
        unrelated.run();
        CompletableFuture.runAsync(() -> unlockAfter(lock, () -> leases.run(lease, job)), threads)
            .join();
      }
      case TEMPLATE_IN_CALLBACK, TEMPLATE_IN_LISTENER, ANNOTATION_IN_LISTENER -> {
        // Carry the job's result in a future, because Spring only logs a listener's failure.
        var done = new CompletableFuture<Void>();
        Runnable locked = this == ANNOTATION_IN_LISTENER ? annotation : template;
        Runnable action =
            () ->
                done.completeAsync(
                    () -> {
                      before.run();
                      locked.run();
                      return null;
                    },
                    Runnable::run);
        work.in(
            "REQUIRED",
            () -> {
              work.touch(jpa);
              if (this == TEMPLATE_IN_CALLBACK) {
                Work.afterCommit(action);
              } else {
                context.publishEvent(new Application.Committed(action));
              }
            });
        done.join();
      }
    }
  }

  boolean followsATransaction() {
    return compareTo(TEMPLATE_IN_CALLBACK) >= 0;
  }

  private static SimpleLock lock(ApplicationContext context, String name) {
    return context
        .getBean(LockProvider.class)
        .lock(new LockConfiguration(Instant.now(), name, Duration.ofMinutes(10), Duration.ZERO))
        .orElseThrow();
  }

  private static void unlockAfter(SimpleLock lock, Runnable job) {
    try {
      job.run();
    } finally {
      lock.unlock();
    }
  }
}
