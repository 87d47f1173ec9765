package io.github.highwater.testing;

import static io.github.highwater.testing.Driver.OUT;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.highwater.CancelledException;
import io.github.highwater.Client;
import io.github.highwater.Lease;
import io.github.highwater.internal.Json;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;

/** The scenario worker. test/clients/scenarios/worker_test.go describes its protocol. */
public final class Worker {
  private final Map<String, Object> job;
  private final CountDownLatch finished = new CountDownLatch(1);
  private final List<Thread> tasks = new ArrayList<>();
  private volatile boolean closed;

  private Worker(Map<String, Object> job) {
    this.job = job;
  }

  public static void main(String[] args) throws Exception {
    new Worker(Json.object(Json.parse(args[0]))).run();
  }

  private void run() throws Exception {
    Thread input =
        new Thread(() -> {
          new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().forEach(line -> {});
          finished.countDown();
        });
    input.setDaemon(true);
    input.start();
    onSignal("INT", Thread.currentThread()::interrupt);
    String outcome = "done";
    try (Client client =
        Client.builder().timeout(Duration.ofMillis(Json.integer(job, "timeout_ms"))).build()) {
      onSignal("USR2", () -> close(client));
      work(client);
    } catch (CancelledException | InterruptedException e) {
      outcome = "cancelled";
    } catch (RuntimeException e) {
      outcome = Driver.describe(e);
    }
    if (closed) {
      joinTasks();
      OUT.println("closed");
      input.join();
    } else {
      OUT.println(outcome);
    }
  }

  private void close(Client client) {
    closed = true;
    client.close();
  }

  private void work(Client client) throws InterruptedException {
    if (!Json.string(job, "sequence").isEmpty()) {
      OUT.println("value " + client.next(Json.string(job, "sequence")));
      return;
    }
    List<Lease> leases = new ArrayList<>();
    try {
      for (Object resource : Json.array(job, "resources")) {
        Lease lease = client.hold((String) resource, Driver.timing(job));
        leases.add(lease);
        lease.onLoss(cause -> finished.countDown());
        OUT.println("held " + lease.token());
      }
      for (Object name : Json.array(job, "tasks")) {
        int index = tasks.size();
        tasks.add(new Thread(() -> runTask(client, (String) name, index)));
        tasks.get(index).start();
      }
      finished.await();
      leases.forEach(Lease::close);
      joinTasks();
    } finally {
      leases.forEach(Lease::release);
    }
  }

  private void runTask(Client client, String name, int index) {
    String outcome = "";
    try (Lease lease = client.hold(name, Driver.pooled(job))) {
      Thread.sleep(Json.integer(job, "work_ms"));
      lease.check();
    } catch (InterruptedException | RuntimeException e) {
      outcome = " " + Driver.describe(e);
    }
    if (!closed) {
      OUT.println("task " + index + outcome);
    }
  }

  private void joinTasks() throws InterruptedException {
    for (Thread task : tasks) {
      task.join();
    }
  }

  /** Uses reflection, because naming sun.misc.Signal causes a warning that cannot be suppressed. */
  private static void onSignal(String name, Runnable action) throws ReflectiveOperationException {
    Class<?> signal = Class.forName("sun.misc.Signal");
    Class<?> handler = Class.forName("sun.misc.SignalHandler");
    Object proxy =
        Proxy.newProxyInstance(
            Worker.class.getClassLoader(),
            new Class<?>[] {handler},
            (self, method, args) -> {
              action.run();
              return null;
            });
    signal
        .getMethod("handle", signal, handler)
        .invoke(null, signal.getConstructor(String.class).newInstance(name), proxy);
  }
}
