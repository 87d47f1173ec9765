package io.github.highwater.internal.net;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;

class MailboxTest {
  @Test
  void itemsWaitWhileNoThreadCanBeStarted() {
    List<String> received = new ArrayList<>();
    AtomicBoolean exhausted = new AtomicBoolean(true);
    Executor threads =
        task -> {
          if (exhausted.getAndSet(false)) {
            throw new OutOfMemoryError("unable to create native thread");
          }
          task.run();
        };
    var mailbox = new Mailbox<String>(threads, 2, (item, dropped) -> received.add(item));
    List.of("a", "b").forEach(mailbox::post);
    assertEquals(List.of("a", "b"), received);
  }

  @Test
  void slowReceiverGetsTheNewestItemsAndTheNumberDropped() {
    List<Runnable> deliveries = new ArrayList<>();
    List<String> received = new ArrayList<>();
    var mailbox =
        new Mailbox<String>(deliveries::add, 2, (item, dropped) -> received.add(item + dropped));
    List.of("a", "b", "c", "d", "e").forEach(mailbox::post);
    assertEquals(1, deliveries.size());
    deliveries.get(0).run();
    assertEquals(List.of("d3", "e0"), received);
  }
}
