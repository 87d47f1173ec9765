package io.github.highwater.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.Exchange;
import io.github.highwater.internal.net.Host;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.net.Pool;
import io.github.highwater.internal.net.Threads;
import io.github.highwater.internal.net.Tls;
import io.github.highwater.internal.policy.Attempt;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Makes single attempts, on the loop. */
final class Transport {
  private final Threads threads;
  private final ApiKey key;
  private final List<Node> nodes = new ArrayList<>();
  private final Map<String, Host> hosts = new HashMap<>();
  private final Map<String, String> clusterIds = new HashMap<>(); // by URL
  private final Set<Set<String>> warned = new HashSet<>();
  private boolean contacted;

  /** Waits have their own pool, so that they cannot take the connection that a renewal needs. */
  private record Node(Endpoint endpoint, Pool waits, Pool others) {}

  Transport(Context context, List<Endpoint> endpoints, ApiKey key, Tls tls) {
    this.key = key;
    threads = context.threads();
    Loop loop = context.loop();
    int maxIdle = Math.min(FileLimit.share(8 * endpoints.size()), 64);
    for (Endpoint endpoint : endpoints) {
      Host host = hosts.computeIfAbsent(endpoint.host(), name -> new Host(loop, threads, name));
      Supplier<Pool> pool = () -> new Pool(loop, endpoint, host, tls, maxIdle);
      nodes.add(new Node(endpoint, pool.get(), pool.get()));
    }
  }

  String url(Attempt attempt) {
    return nodes.get(attempt.endpoint()).endpoint().url();
  }

  <T> Exchange send(Request<T> request, Attempt attempt, long waitMs, Consumer<Reply<T>> done) {
    if (!contacted) {
      contacted = true;
      hosts.values().forEach(Host::refresh); // so that a failover needs no resolver
    }
    Node node = nodes.get(attempt.endpoint());
    String url = url(attempt);
    Stopwatch stopwatch = Stopwatch.start();
    Exchange exchange =
        new Exchange(
            encode(node.endpoint(), request, waitMs),
            response -> {
              compareClusters(url, response.header("highwater-cluster"));
              done.accept(Reply.ofResponse(url, request, stopwatch, response, key));
            },
            (error, sent) -> done.accept(Reply.ofError(url, error, sent)));
    (waitMs > 0 ? node.waits() : node.others()).send(exchange, attempt.reconnect());
    return exchange;
  }

  /** Everything before the body was validated or escaped, and so is printable ASCII. */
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
      if (waitMs > 0) {
        body.put("wait_ms", waitMs);
      }
      json = Json.format(body);
      text.append("\r\nContent-Type: application/json");
      text.append("\r\nContent-Length: ").append(json.getBytes(UTF_8).length);
    }
    return text.append("\r\n\r\n").append(json).toString().getBytes(UTF_8);
  }

  /** Only warns, because a recovery or a rebuild also changes the ID. */
  private void compareClusters(String url, String id) {
    if (id.isEmpty() || id.equals(clusterIds.put(url, id))) {
      return;
    }
    clusterIds.forEach(
        (other, otherId) -> {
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
