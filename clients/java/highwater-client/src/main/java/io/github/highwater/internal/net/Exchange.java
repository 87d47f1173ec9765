package io.github.highwater.internal.net;

import java.io.IOException;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** One HTTP request, and the handle that abandons it. */
public final class Exchange {
  final ByteBuffer request;
  Connection connection;
  boolean sent;

  private final Consumer<Response> responded;
  private final BiConsumer<IOException, Boolean> failed;
  private boolean finished;

  /**
   * Creates an exchange. One of the two callbacks runs, later, on the I/O loop's thread. The
   * callback for an error also receives {@link #sent()}.
   */
  public Exchange(
      byte[] request, Consumer<Response> responded, BiConsumer<IOException, Boolean> failed) {
    this.request = ByteBuffer.wrap(request);
    this.responded = responded;
    this.failed = failed;
  }

  /** Reports whether a server may have read the request. */
  public boolean sent() {
    return sent;
  }

  /** Closes the connection of an unfinished request. No callback runs. */
  public void abandon() {
    if (!finished) {
      finished = true;
      connection.close();
    }
  }

  /** Abandons an unfinished request, and reports its failure now. */
  public void timeOut() {
    if (!finished) {
      connection.close();
      fail(new SocketTimeoutException("timed out"));
    }
  }

  void complete(Response response) {
    finished = true;
    responded.accept(response);
  }

  void fail(IOException error) {
    finished = true;
    failed.accept(error, sent);
  }
}
