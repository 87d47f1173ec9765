package io.github.highwater.internal.net;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;

/**
 * Moves bytes through the JDK's TLS engine. It consumes no output until the handshake is complete.
 */
final class TlsWire implements Wire {
  private final SocketChannel channel;
  private final ByteBuffer plaintext;
  private final SSLEngine engine;
  private final ByteBuffer incoming;
  private final ByteBuffer outgoing;

  TlsWire(SocketChannel channel, ByteBuffer plaintext, SSLEngine engine) throws SSLException {
    this.channel = channel;
    this.plaintext = plaintext;
    this.engine = engine;
    int size = engine.getSession().getPacketBufferSize();
    incoming = ByteBuffer.allocate(size);
    outgoing = ByteBuffer.allocate(size).flip();
    engine.beginHandshake();
  }

  @Override
  public boolean transfer(ByteBuffer output, Sink input) throws IOException {
    boolean open = channel.read(incoming) >= 0;
    try {
      boolean progress = true;
      while (progress && !engine.isInboundDone()) {
        progress = runTask() || decrypt(input) || (open && encrypt(output));
      }
    } catch (RuntimeException e) {
      // The engine reports some failures as unchecked exceptions, such as an empty trust store.
      throw new SSLException(e);
    }
    if (!incoming.hasRemaining() && !outgoing.hasRemaining()) {
      throw new SSLException("a TLS record is too large");
    }
    return open && !engine.isInboundDone();
  }

  @Override
  public boolean blocked(ByteBuffer output) {
    return outgoing.hasRemaining();
  }

  private boolean runTask() throws SSLException {
    Runnable task = engine.getDelegatedTask();
    if (task != null) {
      task.run();
      if (engine.isInboundDone()) {
        // The handshake has failed in the engine's delegated task, for example on an untrusted
        // certificate. The engine has kept the error, so call wrap to make it throw that error.
        engine.wrap(ByteBuffer.allocate(0), outgoing.clear());
      }
    }
    return task != null;
  }

  private boolean decrypt(Sink input) throws IOException {
    if (incoming.position() == 0) {
      return false;
    }
    SSLEngineResult result = engine.unwrap(incoming.flip(), plaintext.clear());
    incoming.compact();
    input.accept(plaintext.flip());
    return result.bytesConsumed() > 0;
  }

  private boolean encrypt(ByteBuffer output) throws IOException {
    if (outgoing.hasRemaining()) {
      return channel.write(outgoing) > 0;
    }
    HandshakeStatus status = engine.getHandshakeStatus();
    boolean hasData = status == HandshakeStatus.NOT_HANDSHAKING && output.hasRemaining();
    if (!hasData && status != HandshakeStatus.NEED_WRAP) {
      return false;
    }
    SSLEngineResult result =
        engine.wrap(hasData ? output : ByteBuffer.allocate(0), outgoing.clear());
    outgoing.flip();
    if (result.getStatus() != Status.OK) {
      throw new SSLException("cannot write a TLS record: " + result.getStatus());
    }
    return outgoing.hasRemaining() || engine.getHandshakeStatus() != status;
  }
}
