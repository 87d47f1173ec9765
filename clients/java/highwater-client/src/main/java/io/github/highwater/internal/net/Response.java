package io.github.highwater.internal.net;

import java.util.Map;

/** An HTTP response, whose header names are in lower case. */
public record Response(int status, Map<String, String> headers, String body) {
  /** Returns a header's value, or an empty string. */
  public String header(String name) {
    return headers.getOrDefault(name, "");
  }
}
