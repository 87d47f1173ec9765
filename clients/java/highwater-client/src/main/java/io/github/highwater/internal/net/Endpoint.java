package io.github.highwater.internal.net;

import java.util.List;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The base URL of a node or load balancer.
 *
 * @param host a name or address, without brackets
 * @param authority the value of the Host header
 * @param prefix the path before /v1, or an empty string
 */
public record Endpoint(
    String url, boolean secure, String host, int port, String authority, String prefix) {
  // Parses an endpoint's URL. java.net.URI cannot be used, because it finds no host in a name with
  // an underscore, which Compose services often have.
  private static final Pattern URL =
      Pattern.compile(
          "(?i)http(?<secure>s?)://(?<authority>(?<host>[\\w.-]+|\\[[0-9a-f:.]+])(:(?<port>\\d{1,5}))?)"
              + "(?<prefix>(/[!-~&&[^?#]]*)?)");

  /** Parses URLs that are separated by commas or white space. */
  public static List<Endpoint> parseAll(String list) {
    List<Endpoint> all =
        Pattern.compile("[^\\s,\\uFEFF]+")
            .matcher(list)
            .results()
            .map(m -> parse(m.group()))
            .toList();
    if (all.isEmpty()) {
      throw new IllegalArgumentException(
          "endpoints must name at least one URL like http://127.0.0.1:8400");
    }
    return all;
  }

  private static Endpoint parse(String text) {
    if (text.contains("@")) {
      throw new IllegalArgumentException("endpoints must not contain a user name or password");
    }
    Matcher url = URL.matcher(text.replaceFirst("/+$", ""));
    if (url.matches() && !url.group("prefix").equals("/v1")) {
      boolean secure = !url.group("secure").isEmpty();
      int port = Integer.parseInt(Objects.toString(url.group("port"), secure ? "443" : "80"));
      String host = url.group("host").replaceAll("[\\[\\]]", "");
      if (port >= 1 && port <= 65_535) {
        return new Endpoint(
            url.group(), secure, host, port, url.group("authority"), url.group("prefix"));
      }
    }
    throw new IllegalArgumentException(
        "endpoints must be base URLs like http://127.0.0.1:8400, not \"" + text + "\"");
  }
}
