package applications;

import io.github.highwater.HoldOptions;
import io.github.highwater.spring.LeaseTemplate;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.springframework.context.ApplicationContext;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.web.context.request.ServletWebRequest;

/** Web requests with open-in-view, each of which queries and then takes a lease of its own. */
final class Requests {
  private Requests() {}

  /** Runs as many at once as the pool has connections, and returns their accounts' totals. */
  static List<Integer> fillThePool(ApplicationContext context, Database database) {
    List<String> ids =
        Stream.generate(() -> UUID.randomUUID().toString()).limit(Pools.SIZE).toList();
    ids.forEach(database::createAccount);
    var queried = new AtomicInteger();
    CompletableFuture.allOf(
            ids.stream()
                .map(
                    id ->
                        CompletableFuture.runAsync(
                            () -> serve(context, id, queried), task -> new Thread(task).start()))
                .toArray(CompletableFuture<?>[]::new))
        .join();
    return ids.stream().map(id -> database.state(id).total()).toList();
  }

  private static void serve(ApplicationContext context, String id, AtomicInteger queried) {
    var view = new OpenEntityManagerInViewInterceptor();
    view.setEntityManagerFactory(context.getBean(EntityManagerFactory.class));
    var request = new ServletWebRequest(new MockHttpServletRequest());
    view.preHandle(request);
    try (var work = new Work(context, id, () -> {})) {
      work.in("REQUIRED", () -> work.touch(false));
      queried.incrementAndGet();
      Wait.until("the other requests' queries", () -> queried.get() == Pools.SIZE);
      context
          .getBean(LeaseTemplate.class)
          .run(id, HoldOptions.noWait(), work.prepare(Work.Access.JPA_TRANSACTION, "REQUIRED"));
    } finally {
      view.afterCompletion(request, null);
    }
  }
}
