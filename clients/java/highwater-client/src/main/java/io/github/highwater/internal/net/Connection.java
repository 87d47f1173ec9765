package io.github.highwater.internal.net;

import java.io.EOFException;
import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLHandshakeException;

/** A connection that carries one exchange at a time. */
final class Connection {
  private static final double IDLE_MS = 30_000;
  private static final ByteBuffer NOTHING = ByteBuffer.allocate(0);

  private final Pool pool;
  private final Dial dial;
  private final Loop.Timer expiry;
  private final Loop.Timer resume;
  private SocketChannel channel;
  private SelectionKey key;
  private Wire wire;
  private boolean established;
  private Exchange exchange; // null while idle
  private ResponseParser parser;

  Connection(Pool pool) {
    this.pool = pool;
    dial =
        new Dial(
            pool.loop, pool.host, pool.slot, pool.endpoint.port(), this::connected, this::fail);
    expiry = pool.loop.timer(this::close);
    resume = pool.loop.timer(this::transfer);
  }

  void open(Exchange first) {
    assign(first);
    dial.start();
  }

  void reuse(Exchange next) {
    assign(next);
    expiry.cancel();
    resume.set(0);
  }

  void close() {
    dial.cancel();
    expiry.cancel();
    resume.cancel();
    if (channel != null) {
      Loop.closeQuietly(channel);
    }
    pool.closed(this);
  }

  private void assign(Exchange next) {
    exchange = next;
    exchange.connection = this;
    parser = new ResponseParser();
  }

  private void connected(SocketChannel opened) {
    channel = opened;
    try {
      key = pool.loop.watch(channel, SelectionKey.OP_WRITE, this::transfer);
      wire =
          pool.endpoint.secure()
              ? new TlsWire(channel, pool.loop.buffer, pool.tls.engine(pool.endpoint))
              : new Wire.Plain(channel, pool.loop.buffer);
    } catch (IOException e) {
      fail(e);
    }
  }

  /**
   * Writes and reads what it can. It also runs for an idle connection, to notice that the server
   * has closed the connection.
   */
  private void transfer() {
    ByteBuffer output = exchange == null ? NOTHING : exchange.request;
    IOException error = null;
    try {
      if (!wire.transfer(output, this::received)) {
        error = new EOFException("the connection was closed");
        parser.endOfStream();
      }
    } catch (IOException e) {
      error = e;
    }
    // With TLS, a connection counts as established only once it has a response: in TLS 1.3, a
    // server rejects our certificate only after we have written the request.
    boolean accepted = pool.endpoint.secure() ? responded() : output.position() > 0;
    if (!established && accepted) {
      established = true;
      pool.opened(this);
    }
    if (exchange != null) {
      exchange.sent = output.position() > 0 && !(error instanceof SSLHandshakeException);
    }
    if (responded()) {
      complete(error == null && parser.reusable() && !wire.blocked(output));
    } else if (error != null) {
      fail(error);
    } else {
      key.interestOps(SelectionKey.OP_READ | (wire.blocked(output) ? SelectionKey.OP_WRITE : 0));
    }
  }

  private boolean responded() {
    return exchange != null && parser.response() != null;
  }

  private void received(ByteBuffer bytes) throws IOException {
    parser.feed(bytes);
    if (bytes.hasRemaining()) {
      throw new ProtocolException("data after the response");
    }
  }

  private void complete(boolean reusable) {
    Exchange finished = exchange;
    exchange = null;
    if (reusable) {
      key.interestOps(SelectionKey.OP_READ);
      expiry.set(IDLE_MS);
      pool.offer(this);
    } else {
      close();
    }
    finished.complete(parser.response());
  }

  private void fail(IOException error) {
    close();
    if (exchange == null) {
      return;
    }
    if (established || exchange.sent) {
      exchange.fail(error);
    } else {
      exchange.request.rewind();
      pool.cannotOpen(exchange, error);
    }
  }
}
