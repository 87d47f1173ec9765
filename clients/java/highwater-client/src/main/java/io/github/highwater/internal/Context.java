package io.github.highwater.internal;

import io.github.highwater.ClientListener;
import io.github.highwater.internal.net.Loop;
import io.github.highwater.internal.net.Threads;

/** The threads of one client, and the ways to reach them. */
public record Context(Threads threads, Loop loop, Callers callers, Events events) {
  /** Starts the loop. The listener may be null. */
  public static Context start(ClientListener listener) {
    Threads threads = new Threads();
    return new Context(threads, new Loop(threads), new Callers(), new Events(threads, listener));
  }
}
