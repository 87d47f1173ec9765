package io.github.highwater.internal.net;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.function.IntSupplier;

/** Connections to one address of an endpoint. */
public final class Pool {
  final Loop loop;
  final Endpoint endpoint;
  final Host host;
  final int slot;
  final Tls tls;

  private final IntSupplier maxIdle;
  private final Deque<Connection> idle = new ArrayDeque<>();
  // A connection that is being opened to replace the idle connections.
  private Connection replacement;

  public Pool(Loop loop, Endpoint endpoint, Host host, int slot, Tls tls, IntSupplier maxIdle) {
    this.loop = loop;
    this.endpoint = endpoint;
    this.host = host;
    this.slot = slot;
    this.tls = tls;
    this.maxIdle = maxIdle;
  }

  /**
   * Sends a request, at most once.
   *
   * @param reconnect whether to use a new connection, because the idle connections may lead to a
   *     failed node. They are closed once the new connection has opened
   */
  public void send(Exchange exchange, boolean reconnect) {
    if (idle.isEmpty()) {
      new Connection(this).open(exchange);
    } else if (reconnect && replacement == null) {
      replacement = new Connection(this);
      replacement.open(exchange);
    } else {
      idle.pop().reuse(exchange);
    }
  }

  void opened(Connection connection) {
    if (connection == replacement) {
      replacement = null;
      List.copyOf(idle).forEach(Connection::close);
    }
  }

  void offer(Connection connection) {
    idle.push(connection);
    if (idle.size() > maxIdle.getAsInt()) {
      idle.getLast().close();
    }
  }

  void closed(Connection connection) {
    idle.remove(connection);
    if (connection == replacement) {
      replacement = null;
    }
  }

  /**
   * Handles a failure to open a connection for a request. Sends the request on an idle connection,
   * which may still work. If there is no idle connection, fails the request with the error.
   */
  void cannotOpen(Exchange exchange, IOException error) {
    if (idle.isEmpty()) {
      exchange.fail(error);
    } else {
      idle.pop().reuse(exchange);
    }
  }
}
