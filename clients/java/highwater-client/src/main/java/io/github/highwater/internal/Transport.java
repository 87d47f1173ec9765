package io.github.highwater.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.Exchange;
import io.github.highwater.internal.net.Threads;
import io.github.highwater.internal.policy.Attempt;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;

/** Sends single attempts of requests, without retries. It runs on the I/O loop. */
final class Transport {
  private final Threads threads;
  private final ApiKey key;
  private final Routes routes;
  // The cluster ID that each endpoint last reported, by URL.
  private final Map<String, String> clusterIds = new HashMap<>();
  private final Set<Set<String>> warned = new HashSet<>();
  private boolean contacted;

  Transport(Context context, Routes routes, ApiKey key) {
    this.routes = routes;
    this.key = key;
    threads = context.threads();
  }

  String url(Attempt attempt) {
    return routes.of(attempt).endpoint().url();
  }

  <T> Exchange send(Request<T> request, Attempt attempt, long waitMs, Consumer<Reply<T>> done) {
    if (!contacted) {
      contacted = true;
      routes.lookUpNames(); // resolve all names now, so that a failover needs no resolver
    }
    Routes.Route route = routes.of(attempt);
    String url = url(attempt);
    Stopwatch stopwatch = Stopwatch.start();
    Exchange exchange =
        new Exchange(
            encode(route.endpoint(), request, waitMs),
            response -> {
              compareClusters(url, response.header("highwater-cluster"));
              done.accept(Reply.ofResponse(url, request, stopwatch, response, key));
            },
            (error, sent) -> done.accept(Reply.ofError(url, error, sent)));
    (waitMs > 0 ? route.waits() : route.others()).send(exchange, attempt.reconnect());
    return exchange;
  }

  /**
   * Encodes an HTTP request. Everything before the body was validated or escaped, and so is
   * printable ASCII.
   */
  private byte[] encode(Endpoint endpoint, Request<?> request, long waitMs) {
    StringBuilder text = new StringBuilder(512);
    text.append(request.method()).append(' ').append(endpoint.prefix()).append(request.path());
    text.append(" HTTP/1.1\r\nUser-Agent: highwater-java\r\nHost: ").append(endpoint.authority());
    String secret = key.current();
    if (!secret.isEmpty()) {
      text.append("\r\nAuthorization: Bearer ").append(secret);
    }
    if (request.idempotencyKey() != null) {
      text.append("\r\nIdempotency-Key: ").append(request.idempotencyKey());
    }
    String json = "";
    if (request.body() != null) {
      Map<String, Object> body = new LinkedHashMap<>(request.body());
      if (waitMs > 0 && request.queues()) {
        body.put("wait_ms", waitMs);
      }
      json = Json.format(body);
      text.append("\r\nContent-Type: application/json");
      text.append("\r\nContent-Length: ").append(json.getBytes(UTF_8).length);
    }
    return text.append("\r\n\r\n").append(json).toString().getBytes(UTF_8);
  }

  /**
   * Warns if two endpoints report different cluster IDs. It is not an error, because a recovery or
   * a rebuild also changes the ID.
   */
  private void compareClusters(String url, String id) {
    if (id.isEmpty() || id.equals(clusterIds.put(url, id))) {
      return;
    }
    clusterIds.forEach((other, otherId) -> {
      if (!id.equals(otherId) && warned.add(Set.of(id, otherId))) {
        threads.warn(
            String.format(
                "endpoints %s and %s belong to different clusters (%s, %s); unless the cluster"
                    + " was just recovered or rebuilt, a resource can have a holder in each",
                other, url, otherId, id),
            null);
      }
    });
  }
}
