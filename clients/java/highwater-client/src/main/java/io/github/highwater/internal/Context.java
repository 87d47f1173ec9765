package io.github.highwater.internal;

import io.github.highwater.ClientListener;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.net.Threads;

/** A client's worker threads, its I/O loop, the callers that wait for the loop, and its events. */
public record Context(Threads threads, Loop loop, Callers callers, Events events) {
  /** Starts the I/O loop, and returns a new context. The listener may be null. */
  public static Context start(ClientListener listener) {
    Threads threads = new Threads();
    return new Context(threads, new Loop(threads), new Callers(), new Events(threads, listener));
  }
}
