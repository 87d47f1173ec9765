package io.github.highwater.shedlock;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.jdbc.EvictedException;
import io.github.highwater.testing.TestClient;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.util.ReflectionUtils;

/**
 * Compiles the manual's examples, and runs its recipes. Lives in this module because it depends on
 * all the others.
 */
@Timeout(120)
class ManualTest {
  private static final String IMPORTS =
      """
      import static org.junit.jupiter.api.Assertions.*;
      import io.github.highwater.*;
      import io.github.highwater.jdbc.*;
      import io.github.highwater.spring.*;
      import io.github.highwater.testing.*;
      import java.time.Duration;
      import java.util.*;
      import java.util.concurrent.*;
      import java.util.function.*;
      import net.javacrumbs.shedlock.core.*;
      import net.javacrumbs.shedlock.spring.annotation.*;
      import org.junit.jupiter.api.*;
      import org.springframework.beans.factory.annotation.*;
      import org.springframework.boot.test.context.*;
      import org.springframework.context.annotation.*;
      import org.springframework.jdbc.core.*;
      import org.springframework.scheduling.annotation.*;
      import org.springframework.scheduling.concurrent.*;
      import org.springframework.stereotype.*;
      import org.springframework.transaction.annotation.*;
      """;

  @SuppressWarnings("InlineFormatString") // too long for its call
  private static final String STATEMENTS =
      """
      class Example%d {
        Client client; javax.sql.DataSource dataSource; LeaseTemplate leases; Invoices invoices; String id;
        Executor executor; LockProvider lockProvider; LockConfiguration configuration;
        void run() { %s }
      }
      """;

  @TempDir static Path classes;

  private final TestClient client = new TestClient();
  private final ExecutorService threads = Executors.newCachedThreadPool();

  @BeforeAll
  static void compileExamples() throws IOException {
    var source = new StringBuilder(IMPORTS);
    var pages = List.of("reference.md", "recipes.md", "spring.md");
    for (String name : pages) {
      String page = Files.readString(Path.of("..", name));
      var blocks = Pattern.compile("(?s)```java\\R(.*?)```").matcher(page).results().toList();
      assertThat(blocks).as("the examples of %s", name).isNotEmpty();
      for (var block : blocks) {
        String code = block.group(1);
        boolean isClass = code.startsWith("@") || code.startsWith("class ");
        source.append(isClass ? code : STATEMENTS.formatted(source.length(), code));
      }
    }
    compile("Examples.java", source);
  }

  private static void compile(String name, CharSequence source) throws IOException {
    Path file = Files.writeString(classes.resolve(name), source);
    var errors = new ByteArrayOutputStream();
    int status =
        ToolProvider.getSystemJavaCompiler().run(null, null, errors, "-proc:none", file.toString());
    assertThat(status).as(errors.toString(StandardCharsets.UTF_8)).isZero();
  }

  @AfterEach
  void stop() {
    threads.shutdownNow();
    client.close();
  }

  @Test
  void electionHasOneLeaderThatOthersCanFind() throws Exception {
    assertThat(recipe("Election", "leader", client)).isEqualTo(Optional.empty());
    var steps = new SynchronousQueue<String>();
    Map<String, Future<?>> campaigns = new HashMap<>();
    for (String address : List.of("a", "b")) {
      Consumer<Lease> step =
          lease -> {
            try {
              steps.offer(address, 10, TimeUnit.MILLISECONDS);
            } catch (InterruptedException e) {
              Thread.currentThread().interrupt();
            }
          };
      campaigns.put(
          address, threads.submit(() -> recipe("Election", "campaign", client, address, step)));
    }
    String first = steps.take();
    assertThat(recipe("Election", "leader", client)).isEqualTo(Optional.of(first));

    // The other instance may not have queued yet, in which case the first is elected again.
    String second = first.equals("a") ? "b" : "a";
    while (!recipe("Election", "leader", client).equals(Optional.of(second))) {
      client
          .get("billing/leader")
          .filter(info -> info.metadata().containsValue(first))
          .ifPresent(info -> client.expire(info.resource()));
    }
    awaitStep(steps, second);

    campaigns.get(second).cancel(true);
    while (!recipe("Election", "leader", client).equals(Optional.of(first))) {
      steps.take();
    }
    awaitStep(steps, first);
  }

  @Test
  void evictedLeaderCampaignsAgain() {
    List<Long> terms = new ArrayList<>();
    Consumer<Lease> step =
        lease -> {
          terms.add(lease.token());
          throw terms.size() == 1
              ? new EvictedException("the session ended", null)
              : new IllegalStateException("the second term");
        };
    assertThatThrownBy(() -> recipe("Election", "campaign", client, "a", step))
        .hasMessage("the second term");
    assertThat(terms).hasSize(2).doesNotHaveDuplicates();
  }

  @Test
  void pairDoesNotWorkAfterLosingItsFirstLease() {
    var options =
        HoldOptions.noWait()
            .seal((lease, limit) -> {
              if (lease.resource().equals("b")) {
                client.expire("a");
              }
            });
    List<Lease> workedUnder = new ArrayList<>();
    Consumer<List<Lease>> work = workedUnder::addAll;
    assertThatThrownBy(() -> recipe("Pair", "hold", client, "a", "b", options, work))
        .isInstanceOf(LeaseLostException.class);
    assertThat(workedUnder).isEmpty();
    assertThat(client.get("b")).isEmpty();
  }

  private static void awaitStep(SynchronousQueue<String> steps, String address)
      throws InterruptedException {
    String stepped;
    do {
      stepped = steps.take();
    } while (!stepped.equals(address));
  }

  @Test
  void pairsRequestedInOppositeOrdersDoNotDeadlock() throws Exception {
    var inside = new AtomicInteger();
    Consumer<List<Lease>> work =
        leases -> {
          assertThat(inside.incrementAndGet()).as("workers that hold the pair").isEqualTo(1);
          assertThat(leases).extracting(Lease::resource).containsExactly("a", "b");
          inside.decrementAndGet();
        };
    var options = HoldOptions.waiting(Duration.ofMinutes(1));
    List<Callable<Object>> workers = new ArrayList<>();
    for (int i = 0; i < 20; i++) {
      workers.add(() -> recipe("Pair", "hold", client, "a", "b", options, work));
      workers.add(() -> recipe("Pair", "hold", client, "b", "a", options, work));
    }
    for (Future<Object> worker : threads.invokeAll(workers)) {
      worker.get();
    }
    Consumer<List<Lease>> single = leases -> assertThat(leases).hasSize(1);
    recipe("Pair", "hold", client, "a", "a", options, single);

    try (Lease taken = client.hold("b", options)) {
      assertThatThrownBy(() ->
              recipe("Pair", "hold", client, "a", taken.resource(), HoldOptions.noWait(), work))
          .isInstanceOf(LeaseHeldException.class);
      assertThat(client.get("a")).isEmpty();
    }
  }

  private static Object recipe(String type, String name, Object... arguments) throws Exception {
    try (var loader =
        new URLClassLoader(
            new URL[] {classes.toUri().toURL()}, ManualTest.class.getClassLoader())) {
      Method method = ReflectionUtils.findMethod(loader.loadClass(type), name, (Class<?>[]) null);
      ReflectionUtils.makeAccessible(method);
      return ReflectionUtils.invokeMethod(method, null, arguments);
    }
  }
}
