package io.github.highwater.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.highwater.Client;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseInfo;
import io.github.highwater.LeasedWork;
import io.github.highwater.Names;
import io.github.highwater.Range;
import io.github.highwater.internal.Json;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;

/** The behaviour driver. test/clients/scenarios/driver_test.go describes its protocol. */
public final class Driver {
  static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);

  private final Client client;
  private final Map<String, CompletableFuture<Lease>> holds = new HashMap<>();
  private final Map<String, Thread> threads = new HashMap<>();
  private final Map<String, Function<String, String>> runs = new HashMap<>();
  private Map<String, Object> problem = Map.of();

  private Driver(Client client) {
    this.client = client;
  }

  public static void main(String[] args) {
    Duration timeout = Duration.ofMillis(args.length > 1 ? Long.parseLong(args[1]) : 60_000);
    try (Client client =
        args[0].equals("testing") ? new TestClient() : Client.builder().timeout(timeout).build()) {
      new BufferedReader(new InputStreamReader(System.in, UTF_8))
          .lines()
          .map(new Driver(client)::respond)
          .forEach(OUT::println);
    }
  }

  static HoldOptions timing(Map<String, Object> fields) {
    long wait = Json.integer(fields, "wait_ms");
    return (wait < 0 ? HoldOptions.waitingForever() : HoldOptions.waiting(Duration.ofMillis(wait)))
        .ttl(Duration.ofMillis(Json.integer(fields, "ttl_ms")));
  }

  static HoldOptions pooled(Map<String, Object> fields) {
    int limit = (int) Json.integer(fields, "limit");
    return limit == 0 ? timing(fields) : timing(fields).limit(limit);
  }

  static String describe(Throwable error) {
    if (error instanceof HighwaterException e) {
      return "error " + e.code() + " " + e.getMessage();
    }
    return error instanceof IllegalArgumentException
        ? "error bad-request " + error.getMessage()
        : "crash " + error;
  }

  private String respond(String line) {
    try {
      return perform(Json.object(Json.parse(line)));
    } catch (RuntimeException thrown) {
      Throwable error = thrown instanceof CompletionException ? thrown.getCause() : thrown;
      problem = error instanceof HighwaterException e ? e.problem() : Map.of();
      return describe(error);
    }
  }

  private String perform(Map<String, Object> instruction) {
    String name = Json.string(instruction, "name");
    String id = Json.string(instruction, "id");
    CompletableFuture<Lease> hold = holds.get(id);
    return switch (Json.string(instruction, "op")) {
      case "hold" -> {
        holds.put(
            id,
            CompletableFuture.supplyAsync(
                () -> hold(name, instruction), task -> threads.put(id, new Thread(task))));
        threads.get(id).start();
        yield "started";
      }
      case "granted" -> "held " + hold.join().token();
      case "slot" -> slot(hold.join()) + " " + hold.join().resource();
      case "lost" -> {
        var lost = new CompletableFuture<String>();
        hold.join().onLoss(cause -> lost.complete("lost"));
        yield lost.join();
      }
      case "progress" -> {
        hold.join().progress();
        yield "progressed";
      }
      case "leave" -> {
        hold.join().close();
        yield "done";
      }
      case "cancel" -> {
        threads.get(id).interrupt();
        yield hold.handle((lease, error) -> "cancelled").join();
      }
      case "once" -> {
        startRun(id, name, instruction);
        yield "started";
      }
      case "finish" -> runs.get(id).apply(name);
      case "reserve" -> {
        Duration ttl = Duration.ofMillis(Json.integer(instruction, "ttl_ms"));
        String holder = Json.string(instruction, "holder");
        yield "held " + client.reserve(name, ttl, holder, Json.object(instruction.get("metadata")));
      }
      case "release" -> {
        client.release(name, Json.integer(instruction, "token"));
        yield "released";
      }
      case "get" -> client.get(name).map(Driver::held).orElse("free");
      case "next" -> {
        Range range = client.nextRange(name, (int) Json.integer(instruction, "count"));
        yield "values " + range.first() + " " + range.last();
      }
      case "ensure" -> {
        client.ensureSequence(name, Json.integer(instruction, "above"));
        yield "ensured";
      }
      case "segment" -> "segment " + Names.segment(name);
      case "revoke" -> {
        ((TestClient) client).revoke(name);
        yield "revoked";
      }
      case "take_over" -> {
        Lease rival = ((TestClient) client).takeOver(name);
        yield "held " + rival.token() + " " + slot(rival);
      }
      case "problem" -> Json.format(problem);
      default -> throw new UnsupportedOperationException(instruction.toString());
    };
  }

  private Lease hold(String name, Map<String, Object> instruction) {
    long token = Json.integer(instruction, "token");
    return client.hold(
        name,
        (token == 0 ? pooled(instruction) : pooled(instruction).replacing(token))
            .maxHold(Duration.ofMillis(Json.integer(instruction, "max_hold_ms")))
            .holder(Json.string(instruction, "holder"))
            .minHold(Duration.ofMillis(Json.integer(instruction, "min_hold_ms")))
            .metadata(Json.object(instruction.get("metadata"))));
  }

  private void startRun(String id, String name, Map<String, Object> instruction) {
    var entered = new CompletableFuture<Lease>();
    var outcome = new CompletableFuture<String>();
    LeasedWork<IOException> work =
        lease -> {
          entered.complete(lease);
          if (outcome.join().equals("failure")) {
            throw new IOException();
          }
        };
    CompletableFuture<String> returned =
        CompletableFuture.supplyAsync(
            () -> runOnce(name, instruction, work), task -> new Thread(task).start());
    var _ =
        returned.whenComplete((result, error) ->
            entered.completeExceptionally(error == null ? new IOException(result) : error));
    holds.put(id, entered);
    runs.put(
        id,
        how -> {
          outcome.complete(how);
          return returned.join();
        });
  }

  private String runOnce(String name, Map<String, Object> fields, LeasedWork<IOException> work) {
    HoldOptions options = timing(fields).holder(Json.string(fields, "holder"));
    try {
      return client.runOnce(name, Json.string(fields, "run"), options, work) ? "ran" : "skipped";
    } catch (IOException e) {
      return "failed";
    }
  }

  private static String held(LeaseInfo info) {
    String metadata = Json.format(info.metadata().isEmpty() ? null : info.metadata());
    return "held " + info.token() + " " + info.holder() + " " + metadata;
  }

  private static String slot(Lease lease) {
    return lease.slot().isPresent() ? "slot " + lease.slot().getAsInt() : "slot none";
  }
}
