package io.github.highwater.internal;

import io.github.highwater.ForbiddenException;
import io.github.highwater.HighwaterException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.TooBusyException;
import io.github.highwater.UnauthenticatedException;
import io.github.highwater.UnavailableException;
import io.github.highwater.internal.net.Response;
import io.github.highwater.internal.policy.Outcome;
import io.github.highwater.internal.policy.Verdict;
import java.io.IOException;
import java.time.DateTimeException;
import java.time.Instant;
import java.time.format.DateTimeFormatter;
import java.util.Map;
import java.util.Objects;
import java.util.Set;

/**
 * The result of an attempt, and what it means for retries. A success has the outcome DECIDED, like
 * a final refusal, because both end the call.
 */
record Reply<T>(Result<T> result, Verdict verdict) {
  // The error codes that are final, because a node sends them only after consulting the cluster's
  // state, which includes the effects of earlier attempts. Other refusals can be sent before the
  // idempotency key is looked up, and say nothing about earlier attempts.
  private static final Set<String> DECIDED =
      Set.of(
          "lease-held",
          "lease-lost",
          "not-held",
          "session-lost",
          "sequence-exists",
          "sequence-frozen",
          "idempotency-mismatch");

  static <T> Reply<T> ofError(String url, IOException cause, boolean sent) {
    String why = url + ": " + Objects.toString(cause.getMessage(), cause.toString());
    return sent
        ? failure(new OutcomeUnknownException("no response from " + why, cause), Outcome.UNKNOWN, 0)
        : failure(
            new UnavailableException("cannot connect to " + why, cause), Outcome.UNAVAILABLE, 0);
  }

  static <T> Reply<T> ofResponse(
      String url, Request<T> request, Stopwatch sent, Response response, ApiKey key) {
    int status = response.status();
    Exception cause = null;
    try {
      Map<String, Object> body = Json.object(Json.parse(response.body()));
      if (status < 300) {
        return new Reply<>(
            Result.of(request.decoder().apply(body, sent)), new Verdict(Outcome.DECIDED, 0, 0));
      }
      HighwaterException error = Problem.toException(body);
      if (error != null) {
        return refusal(error, body, response, key);
      }
    } catch (IllegalArgumentException e) {
      cause = e;
    }
    String message = "HTTP " + status + " response from " + url + " is not from a Highwater node";
    // Except after a 3xx or 4xx, the outcome is unknown: a proxy may have forwarded the request
    // before it failed.
    return status >= 300 && status < 500
        ? failure(
            new UnavailableException(message, cause), Outcome.UNAVAILABLE, retryAfter(response))
        : failure(
            new OutcomeUnknownException(message, cause), Outcome.UNKNOWN, retryAfter(response));
  }

  private static <T> Reply<T> refusal(
      HighwaterException error, Map<String, Object> body, Response response, ApiKey key) {
    if (Json.string(body, "reason").equals("wait-again")) {
      int position = (int) Json.integer(body, "queue_position");
      return new Reply<>(Result.failed(error), new Verdict(Outcome.QUEUED, 0, position));
    }
    if (DECIDED.contains(error.code())) {
      return failure(error, Outcome.DECIDED, 0);
    }
    if (error instanceof UnauthenticatedException) {
      return failure(error, key.expire() ? Outcome.KEY_REFUSED : Outcome.KEY_UNKNOWN, 0);
    }
    if (error instanceof ForbiddenException) {
      return failure(error, Outcome.DENIED, 0);
    }
    boolean unavailable = response.status() == 503;
    if (error instanceof OutcomeUnknownException
        || (unavailable && !Json.string(body, "applied").equals("no"))) {
      // Ignore Retry-After: the node itself delays the next attempt until it has a leader again.
      return failure(error, Outcome.UNKNOWN, 0);
    }
    long asked = Json.integer(body, "retry_after_ms");
    Outcome outcome = unavailable ? Outcome.UNAVAILABLE : Outcome.REJECTED;
    return failure(
        error,
        error instanceof TooBusyException ? Outcome.BUSY : outcome,
        asked > 0 ? asked : retryAfter(response));
  }

  private static <T> Reply<T> failure(
      HighwaterException error, Outcome outcome, double retryAfterMs) {
    double bounded = Math.clamp(retryAfterMs, 0, (double) Validate.MAX_MS);
    return new Reply<>(Result.failed(error), new Verdict(outcome, bounded, 0));
  }

  /**
   * Returns the Retry-After header in milliseconds. A date counts from the response's Date header,
   * if it has one.
   */
  private static double retryAfter(Response response) {
    String text = response.header("retry-after");
    return text.matches("\\d+")
        ? 1000 * Double.parseDouble(text)
        : date(text, 0) - date(response.header("date"), System.currentTimeMillis());
  }

  private static long date(String text, long otherwise) {
    try {
      return Instant.from(DateTimeFormatter.RFC_1123_DATE_TIME.parse(text)).toEpochMilli();
    } catch (DateTimeException e) {
      return otherwise;
    }
  }
}
