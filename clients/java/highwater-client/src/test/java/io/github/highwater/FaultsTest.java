package io.github.highwater;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/**
 * Faults of the network and of the application's threads. TestClientSurvivesFaults starts the node.
 */
@Tag("servers")
@Timeout(180)
class FaultsTest {
  private static final HoldOptions SHORT = HoldOptions.waitingForever().ttl(Duration.ofSeconds(4));
  private static final HoldOptions LONG = SHORT.ttl(Duration.ofHours(1));

  private final String node = Objects.requireNonNull(System.getenv("HIGHWATER_ENDPOINTS"));
  private final String name = UUID.randomUUID().toString();
  private final List<ClientEvent> events = new CopyOnWriteArrayList<>();
  private final ExecutorService jobs = Executors.newCachedThreadPool();
  private final Client direct = builder(node).build();
  private final Relay relay = new Relay(node);
  private final Client client = builder(relay.url()).listener(events::add).build();

  FaultsTest() throws IOException {}

  @AfterEach
  void stop() throws IOException {
    jobs.shutdownNow();
    client.close();
    direct.close();
    relay.close();
  }

  @Test
  void acquireInterruptedInFlightLeavesNoLease() throws Exception {
    relay.responses.shut();
    Future<Boolean> interrupted =
        jobs.submit(() -> {
          assertThrows(CancelledException.class, () -> client.hold(name, LONG));
          return Thread.interrupted();
        });
    eventually(() -> direct.get(name).isPresent());
    jobs.shutdownNow();
    eventually(() -> relay.requests.seen().contains("\"ttl_ms\":3600000}")); // the withdrawal
    relay.responses.open();
    assertTrue(interrupted.get());
    assertEquals(0, client.heldLeases());
    eventually(() -> direct.get(name).isEmpty());
  }

  @Test
  void interruptStartsNoMinimumHold() throws Exception {
    relay.requests.loseNext();
    HoldOptions hourly = HoldOptions.noWait().minHold(Duration.ofHours(1));
    Future<?> interrupted =
        jobs.submit(() -> assertThrows(CancelledException.class, () -> client.hold(name, hourly)));
    eventually(() -> relay.requests.seen().contains("min_hold_ms"));
    jobs.shutdownNow();
    interrupted.get();
    assertTrue(direct.tryHold(name, hourly).orElseThrow().release());
  }

  @Test
  void acquireThatTimesOutInFlightLeavesNoLease() throws Exception {
    try (Client hasty = builder(relay.url()).timeout(Duration.ofSeconds(2)).build()) {
      relay.responses.shut();
      assertThrows(
          OutcomeUnknownException.class,
          () -> hasty.hold(name, HoldOptions.noWait().ttl(Duration.ofHours(1))));
      eventually(() -> direct.get(name).isPresent());
      relay.responses.open();
      eventually(() -> direct.get(name).isEmpty());
    }
  }

  @Test
  void sealMayWaitForAConnectionBeyondTheTimeout() {
    var slowPool =
        new Sealer() {
          @Override
          public void seal(Lease lease, Duration limit) {
            new CompletableFuture<>()
                .completeOnTimeout(true, limit.toMillis() + 500, TimeUnit.MILLISECONDS)
                .join();
          }

          @Override
          public Duration connectionWait() {
            return Duration.ofMinutes(1);
          }
        };
    try (Client hasty = builder(node).timeout(Duration.ofSeconds(5)).build()) {
      assertTrue(hasty.hold(name, HoldOptions.noWait().seal(slowPool)).release());
    }
  }

  @Test
  void releaseDuringARenewalStopsRenewing() throws Exception {
    Lease lease = client.hold(name, SHORT);
    relay.responses.shut();
    eventually(() -> relay.responses.seen().contains("results"));
    Future<Boolean> released = jobs.submit(lease::release);
    eventually(() -> !lease.isHeld());
    relay.responses.open();
    assertTrue(released.get());
    assertEquals(Optional.empty(), direct.get(name));
    relay.requests.shut();
    outlastTtl();
    assertEquals("", relay.requests.seen());
    assertFalse(lease.isHeld() || kinds().contains(ClientEvent.Kind.LOSS));
  }

  @Test
  void nameLostInAnOutageIsRenewedWhenAcquiredAgain() throws Exception {
    Lease old = loseInAnOutage();
    try (Lease next = client.hold(name, SHORT)) {
      assertFalse(old.release());
      outlastTtl();
      assertCurrent(next);
    }
  }

  @Test
  void lateReleaseLeavesTheSuccessorAlone() throws Exception {
    Lease old = loseInAnOutage();
    try (Lease successor = direct.hold(name, LONG)) {
      assertThrows(LeaseLostException.class, old::close);
      assertCurrent(successor);
    }
    eventually(() -> kinds().contains(ClientEvent.Kind.LOSS));
    assertEquals(
        List.of(ClientEvent.Kind.LATE_RENEWAL, ClientEvent.Kind.LOSS),
        kinds().stream().filter(kind -> kind != ClientEvent.Kind.RETRY).toList());
  }

  @Test
  void grantThatArrivesAfterItsTtlIsNotReturned() throws Exception {
    relay.responses.shut();
    Future<Lease> hold =
        jobs.submit(() -> client.hold(name, HoldOptions.noWait().ttl(SHORT.ttl())));
    eventually(() -> relay.responses.seen().contains("token"));
    relay.requests.shut(); // so that no hedge reveals the loss
    try (Lease successor = direct.hold(name, LONG)) {
      relay.responses.open();
      eventually(() -> hold.isDone() || relay.requests.seen().contains("renew"));
      relay.requests.open();
      assertInstanceOf(
          UnavailableException.class, assertThrows(ExecutionException.class, hold::get).getCause());
      assertCurrent(successor);
    }
  }

  @Test
  void interruptedThreadStillReleases() {
    Lease lease = client.hold(name, LONG);
    Thread.currentThread().interrupt();
    lease.close();
    client.close();
    assertTrue(Thread.interrupted());
    assertEquals(Optional.empty(), direct.get(name));
  }

  @Test
  void acquireAppliedAfterItsTimeoutExpires() throws Exception {
    try (Client impatient = builder(relay.url()).timeout(Duration.ofSeconds(2)).build()) {
      relay.requests.shut();
      assertThrows(
          OutcomeUnknownException.class,
          () -> impatient.hold(name, HoldOptions.noWait().ttl(SHORT.ttl())));
      relay.requests.open();
      eventually(() -> relay.responses.seen().contains("token"));
      eventually(() -> direct.get(name).isEmpty());
      assertEquals(0, impatient.heldLeases());
    }
  }

  @Test
  void renewalSurvivesAFullCommonPoolInterruptsAndABlockedListener() throws Exception {
    Semaphore blocked = new Semaphore(0);
    for (int i = 0; i < 1000; i++) {
      ForkJoinPool.commonPool().execute(blocked::acquireUninterruptibly);
    }
    relay.close(); // causes a retry, and so an event
    try (Client busy =
            builder(relay.url(), node).listener(event -> blocked.acquireUninterruptibly()).build();
        Lease lease = busy.hold(name, SHORT)) {
      Future<?> waited = jobs.submit(this::outlastTtl);
      eventually(() -> {
        clientThreads().forEach(Thread::interrupt);
        return waited.isDone();
      });
      waited.get();
      assertCurrent(lease);
      assertTrue(ForkJoinPool.commonPool().hasQueuedSubmissions());
      blocked.release(10_000);
    }
  }

  @Test
  void unlimitedWaitAsksOnlyForTheTimeUntilItsRefresh() {
    client.hold(name, LONG).close();
    assertTrue(relay.requests.seen().contains("\"wait_ms\":7000}"), relay.requests::seen);
  }

  @Test
  void noThreadOutlivesClose() throws Exception {
    Lease open = client.hold(name, LONG);
    Future<Lease> waiter = jobs.submit(() -> client.hold(name, LONG));
    eventually(() -> relay.responses.seen().contains("wait-again"));
    assertFalse(clientThreads().isEmpty());
    client.close();
    assertEquals(open.token(), direct.get(name).orElseThrow().token(), "its work may still run");
    direct.close();
    assertEquals(List.of(), clientThreads());
    assertInstanceOf(
        ClientClosedException.class,
        assertThrows(ExecutionException.class, waiter::get).getCause());
    assertThrows(LeaseLostException.class, open::close);
    assertThrows(ClientClosedException.class, () -> client.next(name));
  }

  @Test
  void silentEndpointFailsAPingAndCausesAFailover() throws Exception {
    relay.requests.shut();
    try (Client both = builder(relay.url(), node).listener(events::add).build()) {
      both.ping(Duration.ofMinutes(1));
      eventually(() -> kinds().contains(ClientEvent.Kind.FAILOVER));
    }
    assertEquals(
        new ClientEvent(ClientEvent.Kind.RETRY, node, null, 0, null, null, 0), events.get(0));
    assertThrows(UnavailableException.class, () -> client.ping(Duration.ofMillis(100)));
  }

  @Test
  void sealThatNeverFinishesIsInterruptedAndItsLeaseReleased() throws Exception {
    CountDownLatch interrupted = new CountDownLatch(1);
    Sealer stuck =
        (lease, limit) -> {
          assertThrows(InterruptedException.class, interrupted::await);
          interrupted.countDown();
        };
    try (Client impatient = builder(node).timeout(Duration.ofSeconds(5)).build()) {
      HoldOptions options = HoldOptions.noWait().ttl(LONG.ttl()).seal(stuck);
      assertThrows(UnavailableException.class, () -> impatient.hold(name, options));
      interrupted.await();
      assertEquals(Optional.empty(), direct.get(name));
    }
  }

  @Test
  void threadsThatShareAClientExcludeEachOther() throws Exception {
    Map<String, Long> inUse = new ConcurrentHashMap<>();
    Callable<Void> work =
        () -> {
          for (int i = 0; i < 10; i++) {
            try (Lease lease = direct.hold(name, LONG.limit(20))) {
              assertNull(inUse.put(lease.resource(), lease.token()));
              assertCurrent(lease);
              inUse.remove(lease.resource());
            }
          }
          return null;
        };
    for (Future<Void> done : jobs.invokeAll(Collections.nCopies(64, work))) {
      done.get();
    }
    IntStream.range(0, 20)
        .forEach(slot -> assertEquals(Optional.empty(), direct.get(name + "/" + slot)));
  }

  private Lease loseInAnOutage() throws InterruptedException {
    Lease lease = client.hold(name, SHORT);
    relay.requests.shut();
    eventually(() -> direct.get(name).isEmpty());
    assertFalse(lease.isHeld());
    relay.requests.open();
    return lease;
  }

  /** Returns once the cluster's clock has advanced by more than a short TTL. */
  private void outlastTtl() {
    direct.hold(name + "/timer", LONG.minHold(SHORT.ttl().plusSeconds(1))).close();
    direct.hold(name + "/timer", LONG).close();
  }

  private void assertCurrent(Lease lease) {
    lease.check();
    assertEquals(lease.token(), direct.get(lease.resource()).orElseThrow().token());
  }

  private List<ClientEvent.Kind> kinds() {
    return events.stream().map(ClientEvent::kind).toList();
  }

  private static ClientBuilder builder(String... endpoints) {
    return Client.builder().endpoints(endpoints).timeout(Duration.ofMinutes(1));
  }

  private static List<Thread> clientThreads() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().startsWith("highwater-"))
        .toList();
  }

  private static void eventually(BooleanSupplier happened) throws InterruptedException {
    while (!happened.getAsBoolean()) {
      Thread.sleep(20);
    }
  }
}
