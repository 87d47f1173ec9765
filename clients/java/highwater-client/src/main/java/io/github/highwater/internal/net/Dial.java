package io.github.highwater.internal.net;

import java.io.IOException;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardSocketOptions;
import java.net.UnknownHostException;
import java.nio.channels.SelectionKey;
import java.nio.channels.SocketChannel;
import java.nio.channels.UnsupportedAddressTypeException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.function.Consumer;

/**
 * Connects to a chosen address of a {@link Host}, or to another if that address does not accept.
 */
final class Dial {
  private static final double STAGGER_MS = 250;

  private final Loop loop;
  private final Host host;
  private final int slot;
  private final int port;
  private final Consumer<SocketChannel> connected;
  private final Consumer<IOException> failed;
  private final Runnable onResolved = this::resolved;
  private final Loop.Timer stagger;
  private final Queue<InetAddress> untried = new ArrayDeque<>();
  private final List<SocketChannel> connecting = new ArrayList<>();
  private IOException error;

  Dial(
      Loop loop,
      Host host,
      int slot,
      int port,
      Consumer<SocketChannel> connected,
      Consumer<IOException> failed) {
    this.loop = loop;
    this.host = host;
    this.slot = slot;
    this.port = port;
    this.connected = connected;
    this.failed = failed;
    stagger = loop.timer(this::tryNext);
  }

  /**
   * Starts connecting. Unless the dial is cancelled, it reports its success or failure later, on
   * the I/O loop's thread.
   */
  void start() {
    host.whenResolved(onResolved);
  }

  void cancel() {
    host.cancel(onResolved);
    stagger.cancel();
    connecting.forEach(Loop::closeQuietly);
    connecting.clear();
  }

  private void resolved() {
    untried.addAll(host.addresses(slot));
    stagger.set(0);
  }

  private void tryNext() {
    if (untried.isEmpty()) {
      if (connecting.isEmpty()) {
        failed.accept(
            error != null ? error : new UnknownHostException("the name does not resolve"));
      }
      return;
    }
    var address = new InetSocketAddress(untried.remove(), port);
    stagger.set(STAGGER_MS);
    try {
      connect(SocketChannel.open(), address);
    } catch (IOException e) {
      error = e;
      stagger.set(0);
    }
  }

  private void connect(SocketChannel channel, InetSocketAddress address) {
    connecting.add(channel);
    try {
      channel.configureBlocking(false);
      channel.setOption(StandardSocketOptions.TCP_NODELAY, true);
      channel.connect(address);
      loop.watch(channel, SelectionKey.OP_CONNECT, () -> finish(channel));
    } catch (IOException e) {
      drop(channel, e);
      return;
    } catch (UnsupportedAddressTypeException e) {
      drop(channel, new ConnectException("IPv6 is disabled"));
      return;
    }
    finish(channel);
  }

  private void finish(SocketChannel channel) {
    try {
      if (channel.finishConnect()) {
        connecting.remove(channel);
        cancel();
        connected.accept(channel);
      }
    } catch (IOException e) {
      drop(channel, e);
    }
  }

  private void drop(SocketChannel channel, IOException cause) {
    error = cause;
    connecting.remove(channel);
    Loop.closeQuietly(channel);
    stagger.set(0);
  }
}
