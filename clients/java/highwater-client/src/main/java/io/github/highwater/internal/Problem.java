package io.github.highwater.internal;

import io.github.highwater.ForbiddenException;
import io.github.highwater.HighwaterException;
import io.github.highwater.LeaseHeldException;
import io.github.highwater.LeaseLostException;
import io.github.highwater.OutcomeUnknownException;
import io.github.highwater.TooBusyException;
import io.github.highwater.UnauthenticatedException;
import io.github.highwater.UnavailableException;
import java.util.Map;
import java.util.Objects;

/** A node's error response. It is the cause of the typed exception that callers get. */
public final class Problem extends HighwaterException {
  public static final String PREFIX = "urn:highwater:problem:";
  private static final long serialVersionUID = 1;

  private Problem(String code, Map<String, Object> fields) {
    super(code, Json.format(fields), null);
  }

  @Override
  public Map<String, Object> problem() {
    return Json.object(Json.parse(getMessage()));
  }

  /** Records no stack trace, because it would show only the client's I/O loop. */
  @Override
  public synchronized Throwable fillInStackTrace() {
    return this;
  }

  /** Returns the error that a node reported, or null if the body is anything else. */
  public static HighwaterException toException(Map<String, Object> body) {
    String type = Json.string(body, "type");
    if (!type.startsWith(PREFIX)) {
      return null;
    }
    String code = type.substring(PREFIX.length());
    Problem cause = new Problem(code, body);
    String detail = Objects.toString(body.get("detail"), code);
    String field = Json.string(body, "field");
    String message = detail.contains(field) ? detail : field + " " + detail;
    String reason = Json.string(body, "reason");
    if (reason.equals("min-hold") || reason.equals("lock_delay")) {
      message += " (" + Json.integer(body, "remaining_ms") / 1000.0 + " s left)";
    }
    return switch (Json.string(body, "applied").equals("unknown") ? "outcome-unknown" : code) {
      case "unauthenticated" -> new UnauthenticatedException(message, cause);
      case "forbidden" -> new ForbiddenException(message, cause);
      case "lease-held" -> new LeaseHeldException(message, cause);
      case "lease-lost", "token-unknown" ->
          new LeaseLostException(reason.isEmpty() ? message : message + " (" + reason + ")", cause);
      case "too-busy" -> new TooBusyException(message, cause);
      case "no-leader" -> new UnavailableException(message, cause);
      case "outcome-unknown" -> new OutcomeUnknownException(message, cause);
      default -> new HighwaterException(code, message, cause);
    };
  }
}
