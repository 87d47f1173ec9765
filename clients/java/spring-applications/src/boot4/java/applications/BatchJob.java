package applications;

import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.springframework.batch.core.job.JobInterruptedException;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.job.parameters.JobParameters;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.repository.support.ResourcelessJobRepository;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.batch.infrastructure.item.ExecutionContext;
import org.springframework.batch.infrastructure.item.database.JpaItemWriter;
import org.springframework.batch.infrastructure.item.database.JpaPagingItemReader;
import org.springframework.transaction.PlatformTransactionManager;

/** A chunk step of Spring Batch 6, with its default JPA reader and writer. */
final class BatchJob {
  private BatchJob() {}

  /**
   * Runs a job that passes each {@link Line} entity that the query finds through the processor and
   * saves it. Returns the job's failures.
   */
  static List<Throwable> run(
      EntityManagerFactory factory,
      UnaryOperator<Object> wrapRepository,
      PlatformTransactionManager manager,
      String query,
      Map<String, Object> parameters,
      UnaryOperator<Line> processor) {
    var reader = new JpaPagingItemReader<Line>(factory);
    reader.setQueryString(query);
    reader.setParameterValues(parameters);
    reader.setPageSize(1);
    var repository = (JobRepository) wrapRepository.apply(new ResourcelessJobRepository());
    var step =
        new StepBuilder("step", repository)
            .<Line, Line>chunk(1)
            .transactionManager(manager)
            .reader(reader)
            .processor(processor::apply)
            .writer(new JpaItemWriter<>(factory))
            .build();
    var none = new JobParameters();
    var execution =
        repository.createJobExecution(
            repository.createJobInstance("job", none), none, new ExecutionContext());
    try {
      new JobBuilder("job", repository).start(step).build().execute(execution);
    } catch (JobInterruptedException e) {
      return List.of(e);
    }
    return execution.getAllFailureExceptions();
  }
}
