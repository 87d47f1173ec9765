package io.github.highwater.internal.net;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;

/** Moves bytes over a socket without blocking. */
interface Wire {
  /** Writes and reads what it can. Returns false at the end of the stream. */
  boolean transfer(ByteBuffer output, Sink input) throws IOException;

  /** Reports whether progress needs room in the socket's send buffer. */
  boolean blocked(ByteBuffer output);

  /** Consumes bytes, which are valid only during the call. */
  interface Sink {
    void accept(ByteBuffer bytes) throws IOException;
  }

  /** A wire without encryption. */
  record Plain(SocketChannel channel, ByteBuffer buffer) implements Wire {
    @Override
    public boolean transfer(ByteBuffer output, Sink input) throws IOException {
      if (output.hasRemaining() && channel.write(output) > 0) {
        return true;
      }
      int count = channel.read(buffer.clear());
      input.accept(buffer.flip());
      return count >= 0;
    }

    @Override
    public boolean blocked(ByteBuffer output) {
      return output.hasRemaining();
    }
  }
}
