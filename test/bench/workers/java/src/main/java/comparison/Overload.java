package comparison;

import io.github.highwater.Client;
import io.github.highwater.ClientBuilder;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;

/**
 * The tasks of load/task.go. Takes a task, the endpoints and a count, and prints one result a line
 * until killed.
 */
public final class Overload {
  private static final long SECOND = Duration.ofSeconds(1).toNanos();
  private static final Executor THREADS = Executors.newCachedThreadPool();

  private Overload() {}

  public static void main(String[] args) throws InterruptedException {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
      error.printStackTrace();
      System.exit(1);
    });
    ClientBuilder builder = Client.builder().endpoints(args[1].split(",", -1));
    int count = Integer.parseInt(args[2]);
    switch (args[0]) {
      case "sequence" -> sequence(builder.timeout(Duration.ofSeconds(4)).build(), count);
      case "hold" -> hold(builder.build(), count);
      case "cycle" -> cycle(builder, count);
      default -> throw new IllegalArgumentException("the task must be sequence, hold or cycle");
    }
    Thread.currentThread().join();
  }

  private static void sequence(Client client, int rate) {
    for (long due = System.nanoTime(); ; due += SECOND / rate) {
      sleepUntil(due);
      THREADS.execute(() -> report(() -> client.next("load")));
    }
  }

  private static void hold(Client client, int leases) {
    for (int i = 0; i < leases; i++) {
      acquire(client).onLoss(cause -> System.out.println("lost"));
    }
  }

  private static void cycle(ClientBuilder builder, int clients) {
    for (int i = 0; i < clients; i++) {
      Client client = builder.build();
      THREADS.execute(() -> {
        while (true) {
          report(() -> acquire(client).close());
          sleepUntil(System.nanoTime() + SECOND);
        }
      });
      sleepUntil(System.nanoTime() + SECOND / clients);
    }
  }

  private static Lease acquire(Client client) {
    Lease lease = client.hold(UUID.randomUUID().toString(), HoldOptions.noWait());
    System.out.println("ok");
    return lease;
  }

  private static void report(Runnable call) {
    try {
      call.run();
      System.out.println("ok");
    } catch (LeaseLostException e) {
      System.out.println("lost");
    } catch (OutcomeUnknownException e) {
      System.out.println("unknown");
    } catch (HighwaterException e) {
      System.out.println("refused");
    }
  }

  private static void sleepUntil(long due) {
    while (due - System.nanoTime() > 0) {
      LockSupport.parkNanos(due - System.nanoTime());
    }
  }
}
