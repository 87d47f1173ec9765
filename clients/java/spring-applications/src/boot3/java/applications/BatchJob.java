package applications;

import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.springframework.batch.core.JobParameters;
import org.springframework.batch.core.job.builder.JobBuilder;
import org.springframework.batch.core.repository.JobRepository;
import org.springframework.batch.core.repository.support.ResourcelessJobRepository;
import org.springframework.batch.core.step.builder.StepBuilder;
import org.springframework.batch.item.database.JpaItemWriter;
import org.springframework.batch.item.database.JpaPagingItemReader;
import org.springframework.transaction.PlatformTransactionManager;

/** A chunk step of Spring Batch 5, with its default JPA reader and writer. */
final class BatchJob {
  private BatchJob() {}

  /** Processes the lines that a query finds, and returns the job's failures. */
  static List<Throwable> run(
      EntityManagerFactory factory,
      UnaryOperator<Object> wrapRepository,
      PlatformTransactionManager manager,
      String query,
      Map<String, Object> parameters,
      UnaryOperator<Line> processor) {
    var reader = new JpaPagingItemReader<Line>();
    reader.setEntityManagerFactory(factory);
    reader.setQueryString(query);
    reader.setParameterValues(parameters);
    reader.setPageSize(1);
    var writer = new JpaItemWriter<Line>();
    writer.setEntityManagerFactory(factory);
    var memory = new ResourcelessJobRepository();
    var repository = (JobRepository) wrapRepository.apply(memory);
    var step =
        new StepBuilder("step", repository)
            .<Line, Line>chunk(1, manager)
            .reader(reader)
            .processor(processor::apply)
            .writer(writer)
            .build();
    var execution = memory.createJobExecution("job", new JobParameters());
    new JobBuilder("job", repository).start(step).build().execute(execution);
    return execution.getAllFailureExceptions();
  }
}
