package io.github.highwater.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import org.junit.jupiter.api.Test;

class PacerTest {
  @Test
  void eachTurnStartsFourAttemptsAndRefreshesGoFirst() {
    Queue<Runnable> turns = new ArrayDeque<>();
    Pacer pacer = new Pacer(turns::add);
    List<Integer> started = new ArrayList<>();
    Runnable cancelled = () -> started.add(-1);
    for (int i = 0; i < 9; i++) {
      int wait = i;
      pacer.enter(() -> started.add(wait), wait == 8);
    }
    pacer.enter(cancelled, true);
    pacer.leave(cancelled);
    assertEquals(List.of(0, 1, 2, 3), started);
    turns.remove().run();
    assertEquals(List.of(0, 1, 2, 3, 8, 4, 5, 6), started);
  }
}
