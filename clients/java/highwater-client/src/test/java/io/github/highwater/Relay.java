package io.github.highwater;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;

/** Forwards TCP connections to a node, and can delay either direction. */
final class Relay implements AutoCloseable {
  /** One direction. Data that has entered is delivered even if its sender has disconnected. */
  static final class Valve {
    private volatile CountDownLatch opened = new CountDownLatch(0);
    private final ByteArrayOutputStream seen = new ByteArrayOutputStream();
    private final AtomicBoolean losesNext = new AtomicBoolean();

    void shut() {
      opened = new CountDownLatch(1);
      seen.reset();
    }

    /** Discards everything from the next connection that sends data. */
    void loseNext() {
      losesNext.set(true);
    }

    void open() {
      opened.countDown();
    }

    /** Returns the data that has entered since the valve was last shut. */
    String seen() {
      return seen.toString(ISO_8859_1);
    }
  }

  final Valve requests = new Valve();
  final Valve responses = new Valve();
  private final ServerSocket listener = new ServerSocket(0, 256, InetAddress.getLoopbackAddress());
  private final List<Socket> sockets = new CopyOnWriteArrayList<>();

  Relay(String node) throws IOException {
    new Thread(() -> accept(URI.create(node).getPort())).start();
  }

  String url() {
    return "http://127.0.0.1:" + listener.getLocalPort();
  }

  @Override
  public void close() throws IOException {
    listener.close();
    for (Socket socket : sockets) {
      socket.close();
    }
    requests.open();
    responses.open();
  }

  private void accept(int port) {
    try {
      while (true) {
        Socket client = listener.accept();
        Socket node = new Socket(InetAddress.getLoopbackAddress(), port);
        sockets.addAll(List.of(client, node));
        new Thread(() -> forward(client, node, requests)).start();
        new Thread(() -> forward(node, client, responses)).start();
      }
    } catch (IOException expected) {
      // The relay was closed.
    }
  }

  private static void forward(Socket from, Socket to, Valve valve) {
    byte[] buffer = new byte[65_536];
    boolean lost = false;
    try {
      InputStream in = from.getInputStream();
      for (int n = in.read(buffer); n > 0; n = in.read(buffer)) {
        lost = lost || valve.losesNext.getAndSet(false);
        valve.seen.write(buffer, 0, n);
        valve.opened.await();
        if (!lost) {
          to.getOutputStream().write(buffer, 0, n);
        }
      }
    } catch (IOException | InterruptedException expected) {
      // One side has disconnected.
    }
  }
}
