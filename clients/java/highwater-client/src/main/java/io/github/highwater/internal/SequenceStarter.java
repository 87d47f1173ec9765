package io.github.highwater.internal;

import io.github.highwater.HighwaterException;
import java.util.Optional;

/** Starts a sequence above an application's own data. A port of client/sequences_ensure.go. */
record SequenceStarter(DefaultClient client, String name) {
  // The largest value of "above", which leaves the sequence one value to issue.
  private static final long MAX_ABOVE = 999_999_999_999_998L;

  void ensure(long above) {
    if (above < 0 || above > MAX_ABOVE) {
      throw new IllegalArgumentException("above must be from 0 to " + MAX_ABOVE + ", not " + above);
    }
    Optional<Api.Sequence> found = find();
    if (found.isPresent() && !found.get().frozen()) {
      check(found.get(), above);
      return;
    }
    try {
      startAtLeast(Math.max(above + 1, found.map(Api.Sequence::next).orElse(0L)));
    } catch (HighwaterException e) {
      if (!e.code().equals("sequence-exists")) {
        throw e;
      }
      check(call(Api.getSequence(name)), above); // another process has started the sequence first
    }
  }

  private Optional<Api.Sequence> find() {
    try {
      return Optional.of(call(Api.getSequence(name)));
    } catch (HighwaterException e) {
      if (!e.code().equals("sequence-unknown")) {
        throw e;
      }
      return Optional.empty();
    }
  }

  /**
   * Starts the sequence at the given value, or at the lowest start that the cluster allows if that
   * is higher. For a sequence that was deleted, or frozen before its first value, only a refusal
   * reveals the lowest start.
   */
  private void startAtLeast(long start) {
    try {
      call(Api.startSequence(name, start));
    } catch (HighwaterException e) {
      long lowest = Json.integer(e.problem(), "lowest_start");
      boolean usable = lowest > start && lowest <= MAX_ABOVE + 1;
      if (!Json.string(e.problem(), "field").equals("start") || !usable) {
        throw e;
      }
      call(Api.startSequence(name, lowest));
    }
  }

  private void check(Api.Sequence live, long above) {
    if (live.next() != 0 && live.next() <= above) {
      String message =
          "sequence %s would next issue %s, which is not above %s; stop the programs that use it, "
                  .formatted(name, live.next(), above)
              + "delete it with \"highwater sequence delete\", and try again";
      throw new HighwaterException("sequence-exists", message, null);
    }
  }

  private <T> T call(Request<T> request) {
    return client.call(request, client.timeoutMs);
  }
}
