package io.github.highwater.spring;

import java.util.UUID;
import org.springframework.util.ClassUtils;
import org.springframework.web.context.request.RequestAttributes;
import org.springframework.web.context.request.RequestContextHolder;

/** The web request that this thread is serving, if Spring's web support is present. */
final class WebRequest {
  private static final boolean PRESENT =
      ClassUtils.isPresent(
          "org.springframework.web.context.request.RequestContextHolder",
          WebRequest.class.getClassLoader());

  private WebRequest() {}

  /**
   * Runs an action when this thread has finished its request. Does nothing if the thread has no
   * request.
   */
  static void atEnd(Runnable action) {
    RequestAttributes request = PRESENT ? RequestContextHolder.getRequestAttributes() : null;
    if (request == null) {
      return;
    }
    Thread thread = Thread.currentThread();
    request.registerDestructionCallback(
        "highwater." + UUID.randomUUID(),
        () -> {
          // Run the action only if this thread is the request's own. Applications copy a request's
          // attributes to workers, whose jobs outlast the request.
          if (thread.equals(Thread.currentThread())) {
            action.run();
          }
        },
        RequestAttributes.SCOPE_REQUEST);
  }
}
