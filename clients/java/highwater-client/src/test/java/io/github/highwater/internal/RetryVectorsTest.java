package io.github.highwater.internal;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.highwater.internal.net.Response;
import io.github.highwater.internal.policy.Attempt;
import io.github.highwater.internal.policy.CallKind;
import io.github.highwater.internal.policy.Health;
import io.github.highwater.internal.policy.Outcome;
import io.github.highwater.internal.policy.Schedule;
import io.github.highwater.internal.policy.Verdict;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.OptionalInt;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.io.TempDir;

/** The retry policy against retries.json, which describes its own format. */
class RetryVectorsTest {
  private final Map<String, Object> vectors;
  private final Map<String, Object> responses;
  private double now;

  RetryVectorsTest() throws IOException {
    vectors = Json.object(Json.parse(Files.readString(Path.of("../../testdata/retries.json"))));
    responses = Json.object(vectors.get("responses"));
    assertFalse(responses.isEmpty() || Json.array(vectors, "cases").isEmpty());
  }

  @TestFactory
  Stream<DynamicTest> policyFollowsTheVectors() {
    return Json.array(vectors, "cases").stream()
        .map(Json::object)
        .map(one -> DynamicTest.dynamicTest(Json.string(one, "name"), () -> check(one)));
  }

  @Test
  void responsesAreClassifiedLikeTheVectors(@TempDir Path dir) throws IOException {
    ApiKey fromFile = ApiKey.fromFile(Files.writeString(dir.resolve("key"), "secret"));
    for (var entry : responses.entrySet()) {
      var want = Json.object(entry.getValue());
      if (want.containsKey("status")) {
        Map<String, String> headers = new HashMap<>();
        Json.object(want.get("headers"))
            .forEach((name, value) -> headers.put(name.toLowerCase(Locale.ROOT), (String) value));
        var response =
            new Response((int) number(want, "status"), headers, Json.format(want.get("body")));
        assertEquals(
            verdict(want),
            classify(response, want.containsKey("key_file") ? fromFile : ApiKey.fixed("")),
            entry.getKey());
      }
    }
  }

  @Test
  void anyRetryAfterGivesAPauseOfAtMostADay() {
    var parts =
        List.of(
            "",
            " ",
            "-",
            "4",
            ".5",
            "1e9",
            "9".repeat(400),
            "Fri, 31 Dec 9999 10:00:07",
            " GMT",
            "NaN");
    for (String a : parts) {
      for (String b : parts) {
        double pause =
            classify(new Response(429, Map.of("retry-after", a + b), ""), ApiKey.fixed(""))
                .retryAfter();
        assertTrue(pause >= 0 && pause <= Validate.MAX_MS, a + b);
      }
    }
  }

  @Test
  void corruptSuccessIsAnUnknownOutcome() {
    String body = "{\"name\":\"ids\",\"x\":[{},1e999,null],\"first\":5,\"last\":5}";
    List<String> corrupt =
        new ArrayList<>(List.of(body + "{}", body.replace("ids", "other"), "[".repeat(100_000)));
    IntStream.range(0, body.length()).forEach(end -> corrupt.add(body.substring(0, end)));
    assertEquals(
        Outcome.DECIDED, classify(new Response(200, Map.of(), body), ApiKey.fixed("")).outcome());
    for (String text : corrupt) {
      assertEquals(
          Outcome.UNKNOWN,
          classify(new Response(200, Map.of(), text), ApiKey.fixed("")).outcome(),
          text);
    }
  }

  @Test
  void renewalsFit16KiB() {
    for (String name : List.of("a", "\"".repeat(512), "🔒".repeat(128))) {
      var grant =
          new Grant(
              name,
              "h",
              999_999_999_999_999L,
              OptionalInt.empty(),
              Validate.MAX_MS,
              1,
              Stopwatch.start());
      var batches = Api.batches(Collections.nCopies(1000, grant), Grant::resource);
      assertEquals(1000, batches.stream().mapToInt(List::size).sum());
      int size = Json.format(Api.renew(batches.get(0)).body()).getBytes(UTF_8).length;
      assertTrue(size > 8192 && size <= 16_384, size + " bytes");
    }
  }

  private void check(Map<String, Object> test) {
    now = 0;
    Health health = new Health((int) number(test, "endpoints"), () -> number(test, "random"));
    health.resize((int) (number(test, "endpoints") + number(test, "more_addresses")));
    for (Object item : Json.array(test, "calls")) {
      var call = Json.object(item);
      now += number(call, "after");
      double began = now;
      List<List<Long>> sent = new ArrayList<>();
      assertEquals(call.get("result"), run(health, call, sent));
      assertEquals(call.get("sent"), sent);
      assertEquals(number(call, "ends"), now - began, 1);
    }
  }

  private record Arrival(double at, Attempt attempt, Verdict verdict) {}

  private String run(Health health, Map<String, Object> call, List<List<Long>> sent) {
    double began = now;
    double timeout = call.get("timeout") == null ? Schedule.NEVER : number(call, "timeout");
    CallKind kind = CallKind.valueOf(constant(call, "kind"));
    if (kind == CallKind.WRITE && !health.admit(now, number(call, "queued"), timeout)) {
      return "not-applied";
    }
    int waiters = (int) number(call, "waiters");
    List<?> script = Json.array(call, "script");
    Schedule schedule = new Schedule(health, now, kind, timeout, number(call, "patience"));
    List<Arrival> arrivals = new ArrayList<>(List.of(new Arrival(Schedule.NEVER, null, null)));
    while (!schedule.over()) {
      Arrival next = arrivals.get(0);
      now = Math.min(began + timeout, Math.min(next.at(), schedule.due()));
      if (now == began + timeout) {
        break;
      } else if (now < next.at()) {
        schedule
            .start(now, waiters)
            .ifPresent(attempt -> {
              sent.add(List.of(Math.round(now - began), (long) attempt.endpoint()));
              if (script.get(Math.min(attempt.number(), script.size()) - 1)
                  instanceof List<?> step) {
                Verdict verdict = verdict(Json.object(responses.get((String) step.get(0))));
                arrivals.add(
                    new Arrival(now + ((Number) step.get(1)).doubleValue(), attempt, verdict));
                arrivals.sort(Comparator.comparingDouble(Arrival::at));
              }
            });
      } else if (next.verdict().outcome() == Outcome.DECIDED) {
        schedule.settled(now, next.attempt());
        return "settled";
      } else {
        arrivals.remove(0);
        schedule.failed(now, next.attempt(), next.verdict(), waiters);
      }
    }
    schedule.giveUp(now);
    if (schedule.refused()) {
      return "refused";
    }
    return schedule.inDoubt() ? "unknown" : "not-applied";
  }

  private static Verdict classify(Response response, ApiKey key) {
    return Reply.ofResponse("node", Api.allocate("ids", 1), Stopwatch.start(), response, key)
        .verdict();
  }

  private static Verdict verdict(Map<String, Object> response) {
    return new Verdict(
        Outcome.valueOf(constant(response, "outcome").replace("SUCCESS", "DECIDED")),
        number(response, "retry_after"),
        (int) number(response, "position"));
  }

  private static String constant(Map<String, Object> object, String field) {
    return Json.string(object, field).toUpperCase(Locale.ROOT).replace('-', '_');
  }

  private static double number(Map<String, Object> object, String field) {
    return ((Number) object.getOrDefault(field, 0)).doubleValue();
  }
}
