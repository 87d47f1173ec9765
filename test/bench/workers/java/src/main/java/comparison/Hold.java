package comparison;

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.Stream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Holds and releases locks. system/worker.go describes the arguments and the report. */
public final class Hold {
  private interface Cycle {
    void run() throws Exception;
  }

  private Hold() {}

  public static void main(String[] args) throws Exception {
    if (args[0].equals("highwater")) {
      try (Client client = Client.builder().endpoints("http://" + args[1]).build()) {
        report(name -> highwater(client, name), args);
      }
    } else {
      try (CuratorFramework client =
          CuratorFrameworkFactory.newClient(args[1], new ExponentialBackoffRetry(1000, 3))) {
        client.start();
        report(name -> curator(client, name), args);
      }
    }
  }

  private static Cycle highwater(Client client, String name) {
    HoldOptions options = HoldOptions.waiting(Duration.ofMinutes(1));
    AtomicLong highest = new AtomicLong();
    return () -> {
      try (Lease lease = client.hold(name, options)) {
        if (lease.token() <= highest.getAndSet(lease.token())) {
          throw new IllegalStateException("the token did not increase: " + lease);
        }
      }
    };
  }

  /** Curator has no token to check. */
  private static Cycle curator(CuratorFramework client, String name) {
    InterProcessMutex mutex = new InterProcessMutex(client, "/" + name);
    return () -> {
      if (!mutex.acquire(1, TimeUnit.MINUTES)) {
        throw new TimeoutException(name);
      }
      mutex.release();
    };
  }

  private static void report(Function<String, Cycle> lock, String[] args) throws Exception {
    int threads = Integer.parseInt(args[2]);
    List<Cycle> cycles =
        Stream.generate(() -> "load-" + UUID.randomUUID()).limit(threads).map(lock).toList();
    ExecutorService pool = Executors.newFixedThreadPool(threads);
    try {
      System.out.println(List.of(phase(pool, cycles, args[3]), phase(pool, cycles, args[4])));
    } finally {
      pool.shutdownNow();
    }
  }

  private static String phase(ExecutorService pool, List<Cycle> cycles, String seconds)
      throws Exception {
    double began = now();
    double end = began + Double.parseDouble(seconds);
    var results = pool.invokeAll(cycles.stream().map(cycle -> repeat(cycle, end)).toList());
    double took = now() - began;
    List<Double> latencies = new ArrayList<>();
    for (var result : results) {
      latencies.addAll(result.get());
    }
    return "{\"seconds\":" + took + ",\"latencies\":" + latencies + "}";
  }

  private static Callable<List<Double>> repeat(Cycle cycle, double end) {
    return () -> {
      List<Double> latencies = new ArrayList<>();
      do {
        double began = now();
        cycle.run();
        latencies.add(now() - began);
      } while (now() < end);
      return latencies;
    };
  }

  private static double now() {
    return System.nanoTime() / 1e9;
  }
}
