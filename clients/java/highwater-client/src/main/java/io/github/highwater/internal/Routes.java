package io.github.highwater.internal;

import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.Host;
import io.github.highwater.internal.net.Pool;
import io.github.highwater.internal.net.Tls;
import io.github.highwater.internal.policy.Attempt;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;

/**
 * One route for each address of each endpoint's name. In the retry policy, each route is called an
 * endpoint.
 */
final class Routes {
  /**
   * One address of an endpoint. Waiting acquires have their own connection pool, so that they
   * cannot take the connection that a renewal needs.
   */
  record Route(Endpoint endpoint, Pool waits, Pool others) {}

  /**
   * An endpoint and its routes, in the order of the {@link Host}'s IP addresses. If the name loses
   * an address, the surplus route stays in the list.
   */
  private record Slots(Endpoint endpoint, Host host, List<Route> routes) {}

  private final Context context;
  private final Tls tls;
  private final Map<String, Host> hosts = new HashMap<>();
  private final List<Slots> endpoints = new ArrayList<>();
  private final List<Route> current = new ArrayList<>();
  // The limit on idle connections, which is shared among all endpoints' addresses. It applies once
  // to the connections of waiting acquires, and once to those of all other calls.
  private final int idleFiles = FileLimit.share(8);

  Routes(Context context, List<Endpoint> endpoints, Tls tls) {
    this.context = context;
    this.tls = tls;
    for (Endpoint endpoint : endpoints) {
      Host host =
          hosts.computeIfAbsent(
              endpoint.host(), name -> new Host(context.loop(), context.threads(), name));
      this.endpoints.add(new Slots(endpoint, host, new ArrayList<>()));
    }
    update();
  }

  void lookUpNames() {
    hosts.values().forEach(Host::refresh);
  }

  /** Returns the route of an attempt, which may have been planned when there were more routes. */
  Route of(Attempt attempt) {
    return current.get(attempt.endpoint() % current.size());
  }

  /**
   * Rebuilds the routes from the latest name lookups, and returns their number. The first route of
   * every endpoint comes before the second of any, because two addresses of a name are more likely
   * than two endpoints to lead to the same node.
   */
  int update() {
    current.clear();
    int most = hosts.values().stream().mapToInt(Host::slots).max().orElseThrow();
    for (int slot = 0; slot < most; slot++) {
      for (Slots slots : endpoints) {
        if (slot < slots.host().slots()) {
          current.add(route(slots, slot));
        }
      }
    }
    return current.size();
  }

  private Route route(Slots slots, int slot) {
    if (slot == slots.routes().size()) {
      Supplier<Pool> pool =
          () -> new Pool(context.loop(), slots.endpoint(), slots.host(), slot, tls, this::maxIdle);
      slots.routes().add(new Route(slots.endpoint(), pool.get(), pool.get()));
    }
    return slots.routes().get(slot);
  }

  private int maxIdle() {
    return Math.clamp(idleFiles / current.size(), 1, 64);
  }
}
