package io.github.highwater.internal;

import io.github.highwater.Client;
import io.github.highwater.HighwaterException;
import io.github.highwater.HoldOptions;
import io.github.highwater.LeaseInfo;
import io.github.highwater.LeaseLostException;
import io.github.highwater.LeasedWork;
import io.github.highwater.Range;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The client. It sends requests to real nodes, or to the testing kit's cluster in memory. */
public final class DefaultClient implements Client {
  /**
   * The timeout of a release after a cancellation or a loss, when the cluster may be unreachable.
   */
  static final double CLEANUP_MS = 3000;

  // The file descriptors to allow for each wait that is queued at the cluster. A wait has several
  // connections during a failover, and other requests need descriptors too.
  private static final int FILES_PER_WAIT = 12;

  final Context context;
  final double timeoutMs;
  final Releaser releaser;
  final WaitRoom room = new WaitRoom(FileLimit.share(FILES_PER_WAIT));

  private final Sender sender;
  private final String holder;
  private final Renewer renewer;

  public DefaultClient(Context context, Sender sender, Duration timeout, String holder) {
    this.context = context;
    this.sender = sender;
    this.holder = holder;
    timeoutMs = (double) timeout.toMillis();
    releaser = new Releaser(context, sender);
    renewer = new Renewer(context.loop(), sender);
  }

  @Override
  public HeldLease hold(String name, HoldOptions options) {
    if (options.limit() > 0) {
      Validate.poolName(name);
    } else {
      Validate.name("resource", name);
    }
    context.callers().enter();
    try {
      return new Hold(this, name, options.holder().isPresent() ? options : options.holder(holder))
          .run();
    } finally {
      context.callers().leave();
    }
  }

  @Override
  public <E extends Exception> boolean runOnce(
      String name, String run, HoldOptions options, LeasedWork<E> work) throws E {
    return new Run(this, name, run, options).complete(this::hold, work);
  }

  @Override
  public long reserve(String name, Duration ttl, String holder, Map<String, ?> metadata) {
    Validate.name("resource", name);
    HoldOptions options =
        HoldOptions.noWait()
            .ttl(ttl)
            .holder(holder == null ? this.holder : holder)
            .metadata(metadata);
    context.callers().enter();
    try {
      return new Hold(this, name, options).reserve();
    } finally {
      context.callers().leave();
    }
  }

  @Override
  public void release(String name, long token) {
    Validate.name("resource", name);
    Validate.token("token", token);
    try {
      call(Api.release(name, token, true), timeoutMs);
    } catch (LeaseLostException e) {
      if (Json.string(e.problem(), "type").equals(Problem.PREFIX + "token-unknown")) {
        throw e;
      }
    }
  }

  @Override
  public Optional<LeaseInfo> get(String name) {
    Validate.name("resource", name);
    try {
      return Optional.of(call(Api.get(name), timeoutMs));
    } catch (HighwaterException e) {
      if (e.code().equals("not-held")) {
        return Optional.empty();
      }
      throw e;
    }
  }

  @Override
  public Range nextRange(String sequence, int count) {
    Validate.name("sequence", sequence);
    Validate.count("count", count, 100_000);
    return call(Api.allocate(sequence, count), timeoutMs);
  }

  @Override
  public void ensureSequence(String name, long above) {
    Validate.name("sequence", name);
    new SequenceStarter(this, name).ensure(above);
  }

  @Override
  public void ping(Duration timeout) {
    call(Api.ready(), (double) Validate.duration("timeout", timeout, 100).toMillis());
  }

  @Override
  public int heldLeases() {
    return leases().size();
  }

  /** Returns the leases that are being renewed. */
  public List<HeldLease> leases() {
    return renewer.held();
  }

  @Override
  public void close() {
    close(CLEANUP_MS);
  }

  /**
   * Closes the client. It first waits up to graceMs for the requests that release leases, and for
   * those that undo abandoned acquires.
   */
  public void close(double graceMs) {
    if (!context.callers().cancelAll()) {
      return;
    }
    for (HeldLease lease : leases()) {
      lease.markLost(lease.ended("is no longer renewed, because the client was closed", null));
    }
    context.callers().stop(graceMs);
    context.loop().stop();
    context.threads().stop();
  }

  <T> Pending<T> start(Request<T> request, double limitMs) {
    return new Pending<>(context, sender, request, limitMs);
  }

  /**
   * Returns a lease for a grant, and starts renewing it. Renewal stops when maxHold has passed,
   * unless maxHold is zero.
   */
  HeldLease adopt(Grant grant, Duration maxHold, Runnable afterRelease) {
    HeldLease adopted =
        new HeldLease(
            grant,
            maxHold.isZero()
                ? null
                : new HoldLimit("the hold on " + grant.resource(), "maxHold", maxHold),
            context.events(),
            (lease, wasHeld) -> {
              renewer.remove(lease);
              boolean wasLive = releaser.release(grant, wasHeld ? timeoutMs : CLEANUP_MS);
              afterRelease.run();
              context.callers().leave();
              return wasLive;
            });
    context.callers().enter();
    renewer.add(adopted);
    return adopted;
  }

  <T> T call(Request<T> request, double limitMs) {
    context.callers().checkCancelled();
    return start(request, limitMs).await();
  }
}
