package io.github.highwater.spring;

import io.github.highwater.HighwaterException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.LongAdder;

/** Counts fenced transactions by outcome, whether or not Micrometer is present. */
final class TransactionCounts {
  enum Outcome {
    COMMITTED,
    ROLLED_BACK,
    STALE_TOKEN,
    LEASE_LOST,
    GUARD_BUSY,
    EVICTED,
    UNKNOWN
  }

  private final Map<Outcome, LongAdder> counts = new ConcurrentHashMap<>();

  LongAdder of(Outcome outcome) {
    return counts.computeIfAbsent(outcome, _ -> new LongAdder());
  }

  void completed(boolean committed) {
    of(committed ? Outcome.COMMITTED : Outcome.ROLLED_BACK).increment();
  }

  /** Counts a failure, and returns it. */
  <T extends Throwable> T failed(T error) {
    String code = error instanceof HighwaterException known ? known.code() : "";
    Outcome outcome =
        switch (code) {
          case "stale-token" -> Outcome.STALE_TOKEN;
          case "lease-lost" -> Outcome.LEASE_LOST;
          case "guard-busy" -> Outcome.GUARD_BUSY;
          case "evicted" -> Outcome.EVICTED;
          case "outcome-unknown" -> Outcome.UNKNOWN;
          default -> Outcome.ROLLED_BACK;
        };
    of(outcome).increment();
    return error;
  }
}
