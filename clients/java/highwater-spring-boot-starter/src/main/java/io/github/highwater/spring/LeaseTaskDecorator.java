package io.github.highwater.spring;

import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import java.util.List;
import org.springframework.core.task.TaskDecorator;

/**
 * Runs an executor's tasks under the leases of the thread that submits them.
 *
 * <pre>{@code
 * executor.setTaskDecorator(new LeaseTaskDecorator());
 * }</pre>
 *
 * <p>The job must wait for its tasks. Once a lease is lost or released, a task still starts, but
 * its transactions and writes throw {@link LeaseLostException}, which fails its future. A task that
 * is submitted without a lease runs without a lease.
 *
 * <p>Do not make the decorator a bean: Spring Boot would set it on its shared executor and
 * scheduler, whose tasks can outlive a job.
 */
public final class LeaseTaskDecorator implements TaskDecorator {
  /** Creates a decorator, which several executors can share. */
  public LeaseTaskDecorator() {}

  @Override
  public Runnable decorate(Runnable task) {
    List<Lease> leases = LeaseScope.all().stream().map(LeaseScope::lease).toList();
    return leases.isEmpty() ? task : () -> run(task, leases);
  }

  /**
   * Runs the task under the leases. It does not check or seal them first, because an exception here
   * would leave the task's future incomplete, and the job that waits for it would hang. The
   * submitting thread has already sealed the leases, or a {@link DataSourceHook} seals them when
   * the task borrows a connection.
   */
  private static void run(Runnable task, List<Lease> leases) {
    List<LeaseScope> scopes = leases.stream().map(lease -> LeaseScope.open(lease, null)).toList();
    try {
      task.run();
    } finally {
      scopes.forEach(LeaseScope::unbind);
    }
  }
}
