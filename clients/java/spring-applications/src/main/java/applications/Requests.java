package applications;

import io.github.highwater.HoldOptions;
import io.github.highwater.spring.LeaseTemplate;
import jakarta.persistence.EntityManagerFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.springframework.context.ApplicationContext;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.orm.jpa.support.OpenEntityManagerInViewInterceptor;
import org.springframework.web.context.request.ServletWebRequest;

/** Web requests with open-in-view, each of which queries and then takes a lease of its own. */
final class Requests {
  private Requests() {}

  /**
   * Runs as many concurrent web requests as the pool has connections, and returns their accounts'
   * totals. The requests make their first queries one after another, because HikariCP can open too
   * few connections for threads that ask at the same time.
   */
  static List<Integer> fillThePool(ApplicationContext context, Database database) {
    List<String> ids =
        Stream.generate(() -> UUID.randomUUID().toString()).limit(Pools.SIZE).toList();
    ids.forEach(database::createAccount);
    var allQueried = new CompletableFuture<Void>();
    List<CompletableFuture<Void>> requests = new ArrayList<>();
    try {
      for (String id : ids) {
        var queried = new CompletableFuture<Void>();
        var request =
            CompletableFuture.runAsync(
                () -> serve(context, id, queried, allQueried), task -> new Thread(task).start());
        requests.add(request);
        CompletableFuture.anyOf(queried, request).join();
      }
    } finally {
      allQueried.complete(null);
    }
    requests.forEach(CompletableFuture::join);
    return ids.stream().map(id -> database.state(id).total()).toList();
  }

  private static void serve(
      ApplicationContext context,
      String id,
      CompletableFuture<Void> queried,
      CompletableFuture<Void> allQueried) {
    var view = new OpenEntityManagerInViewInterceptor();
    view.setEntityManagerFactory(context.getBean(EntityManagerFactory.class));
    var request = new ServletWebRequest(new MockHttpServletRequest());
    view.preHandle(request);
    try (var work = new Work(context, id, () -> {})) {
      work.in("REQUIRED", () -> work.touch(false));
      queried.complete(null);
      allQueried.join();
      context
          .getBean(LeaseTemplate.class)
          .run(id, HoldOptions.noWait(), work.prepare(Work.Access.JPA_TRANSACTION, "REQUIRED"));
    } finally {
      view.afterCompletion(request, null);
    }
  }
}
