package io.github.highwater.internal;

import io.github.highwater.HighwaterException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.internal.net.Loop;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Releases leases. Releases that reach the client's I/O thread together share a request. */
final class Releaser {
  // With this many requests in progress, further releases wait to form a larger batch.
  private static final int MAX_REQUESTS = 16;
  private static final double MAX_DELAY_MS = 250;

  private record Release(Grant grant, Promise<Result<Grant>> result) {}

  private final Context context;
  private final Sender sender;
  private Map<Double, List<Release>> queued = new HashMap<>(); // the unsent releases, by timeout
  private Loop.Timer flush;
  private int requests;

  Releaser(Context context, Sender sender) {
    this.context = context;
    this.sender = sender;
  }

  /**
   * Releases a grant and waits for the result. Returns false if the lease had already ended. Other
   * failures are only logged.
   */
  boolean release(Grant grant, double timeoutMs) {
    Release release = new Release(grant, new Promise<>());
    context.loop().execute(() -> enqueue(release, timeoutMs));
    HighwaterException error = context.callers().join(release.result()).error();
    if (error instanceof LeaseLostException) {
      return false;
    }
    if (error != null) {
      context
          .threads()
          .warn(
              "cannot release " + grant.resource() + ", so it will expire: " + error.getMessage(),
              null);
    }
    return true;
  }

  private void enqueue(Release release, double timeoutMs) {
    if (queued.isEmpty()) {
      flush = context.loop().timer(this::flush);
      flush.set(requests < MAX_REQUESTS ? 0 : MAX_DELAY_MS);
    }
    queued.computeIfAbsent(timeoutMs, _ -> new ArrayList<>()).add(release);
  }

  private void flush() {
    var all = queued;
    queued = new HashMap<>();
    all.forEach((timeoutMs, releases) -> {
      for (List<Release> batch : Api.batches(releases, one -> one.grant().resource())) {
        send(batch, timeoutMs);
      }
    });
  }

  private void send(List<Release> batch, double timeoutMs) {
    requests++;
    sender.send(
        Api.release(batch.stream().map(Release::grant).toList()),
        timeoutMs,
        results -> {
          for (int i = 0; i < batch.size(); i++) {
            batch.get(i).result().complete(Api.item(results, i));
          }
          if (--requests < MAX_REQUESTS && !queued.isEmpty()) {
            flush.set(0);
          }
        });
  }
}
