package io.github.highwater.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.highwater.CancelledException;
import io.github.highwater.ClientClosedException;
import io.github.highwater.ClientEvent;
import io.github.highwater.GuardBusyException;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.github.highwater.Sealer;
import io.github.highwater.StaleTokenException;
import io.github.highwater.UnavailableException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(120)
class LeaseTest {
  private static final HoldOptions NOW = HoldOptions.noWait().ttl(Duration.ofHours(1));

  private final BlockingQueue<ClientEvent> events = new LinkedBlockingQueue<>();
  private final TestClient client = new TestClient(events::add);

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void expiryTellsTheHolderAndKeepsTheMinimumHold() throws Exception {
    Lease lease = client.hold("a", NOW.minHold(Duration.ofHours(1)));
    BlockingQueue<LeaseLostException> losses = new LinkedBlockingQueue<>();
    lease.onLoss(losses::add);
    client.expire("a");
    assertFalse(lease.isHeld());
    assertEquals("expired", losses.take().problem().get("reason"));
    assertEquals(lease.token(), events.take().token());
    assertEquals(Optional.empty(), client.tryHold("a", NOW));
    lease.onLoss(losses::add);
    assertEquals(1, losses.size());
  }

  @Test
  void interruptedWorkIsNoSuccessOfItsRun() {
    HoldOptions options = HoldOptions.waiting(Duration.ofMinutes(1));
    assertThrows(
        CancelledException.class,
        () -> client.runOnce("a", "today", options, lease -> Thread.currentThread().interrupt()));
    assertTrue(Thread.interrupted());
    assertTrue(client.runOnce("a", "today", options, Lease::check));
    assertFalse(client.runOnce("a", "today", options, Lease::check));
  }

  @Test
  void limitThatPassesDuringTheSealIsNotFollowedByAnotherWait() {
    Sealer stuck =
        (lease, limit) -> {
          var lost = new CompletableFuture<LeaseLostException>();
          lease.onLoss(lost::complete);
          throw lost.join();
        };
    var options = HoldOptions.waitingForever().maxHold(Duration.ofMillis(10)).seal(stuck);
    var error = assertThrows(UnavailableException.class, () -> client.hold("a", options));
    assertTrue(error.getMessage().contains("maxHold"), error.getMessage());
    assertEquals(Optional.empty(), client.get("a"));
  }

  @Test
  void successorHoldsUntilItReleases() {
    Lease old = client.hold("a", NOW);
    try (Lease successor = client.takeOver("a")) {
      assertTrue(successor.token() > old.token());
      assertThrows(LeaseLostException.class, old::close);
      old.close();
      assertEquals(Optional.empty(), client.tryHold("a", NOW));
    }
    assertTrue(client.hold("a", NOW).release());
  }

  @Test
  void blockThatIsFencedThrowsTheGuardsError() {
    var error =
        assertThrows(
            StaleTokenException.class,
            () -> {
              try (Lease lease = client.hold("a", NOW)) {
                lease.markLost(stale(lease));
                lease.check();
              }
            });
    assertEquals(error.token() + 1, error.highWater());
    assertEquals(Optional.empty(), client.get("a"));
  }

  @Test
  void leaseMarkedLostExpiresWithoutARelease() {
    Lease old = client.hold("a", HoldOptions.waitingForever().ttl(Duration.ofSeconds(1)));
    old.markLost(stale(old));
    assertTrue(client.hold("a", HoldOptions.waitingForever()).token() > old.token());
  }

  @Test
  void busyGuardIsRetriedWithTheSameLease() {
    List<Long> tokens = new ArrayList<>();
    Lease held =
        client.hold(
            "a",
            NOW.seal((lease, limit) -> {
              tokens.add(lease.token());
              if (tokens.size() < 3) {
                throw new GuardBusyException("busy", null);
              }
            }));
    assertEquals(Collections.nCopies(3, held.token()), tokens);
  }

  @Test
  void guardThatRejectsALiveLeaseEndsTheWait() {
    Sealer ahead =
        (lease, limit) -> {
          lease.markLost(stale(lease));
          throw stale(lease);
        };
    assertThrows(
        StaleTokenException.class,
        () -> client.hold("a", HoldOptions.waitingForever().seal(ahead)));
    assertEquals(Optional.empty(), client.get("a"));
  }

  @Test
  void leaseLostDuringItsSealQueuesAgainWithoutAnEvent() {
    AtomicLong first = new AtomicLong();
    Sealer overtaken =
        (lease, limit) -> {
          if (first.compareAndSet(0, lease.token())) {
            client.revoke("a");
            throw stale(lease);
          }
        };
    try (Lease held = client.hold("a", HoldOptions.waitingForever().seal(overtaken))) {
      assertTrue(held.token() > first.get());
    }
    client.close();
    assertNull(events.poll());
  }

  @Test
  void interruptEndsASealThatIgnoresIt() {
    Thread caller = Thread.currentThread();
    Semaphore database = new Semaphore(0);
    Sealer stuck =
        (lease, limit) -> {
          caller.interrupt();
          database.acquireUninterruptibly();
        };
    assertThrows(CancelledException.class, () -> client.hold("a", NOW.seal(stuck)));
    assertTrue(Thread.interrupted());
    assertEquals(Optional.empty(), client.get("a"));
    database.release();
  }

  @Test
  void lossActionMayCloseTheClient() throws Exception {
    var interrupted = new CompletableFuture<Boolean>();
    Lease lease = client.hold("a", NOW);
    lease.onLoss(cause -> {
      client.close();
      interrupted.complete(Thread.interrupted());
    });
    lease.markLost(stale(lease));
    assertFalse(interrupted.get());
    assertThrows(ClientClosedException.class, () -> client.hold("b", NOW));
  }

  private static StaleTokenException stale(Lease lease) {
    return new StaleTokenException(
        "stale", lease.resource(), lease.token(), lease.token() + 1, null);
  }
}
