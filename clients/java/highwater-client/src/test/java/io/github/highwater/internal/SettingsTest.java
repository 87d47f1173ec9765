package io.github.highwater.internal;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.internal.net.Endpoint;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

class SettingsTest {
  @TempDir Path dir;

  @Test
  void badSettingIsNamed() throws IOException {
    Path junk = Files.writeString(dir.resolve("junk"), "a secret");
    for (String url :
        List.of(
            "",
            "n1:8400",
            "http://n1/v1/",
            "http://n1:65536",
            "http://n1/?a",
            "http://u:secret@n1")) {
      rejects("endpoints", () -> Client.builder().endpoints(url));
    }
    rejects("apiKey", () -> Client.builder().apiKey("secret\r\nHost: x"));
    rejects("apiKey", () -> Client.builder().apiKey("secret").apiKeyFile(junk).build());
    for (Path file : List.of(junk, dir, dir.resolve("secret"))) {
      rejects("apiKeyFile", () -> Client.builder().apiKeyFile(file).build());
      rejects("tlsCa", () -> Client.builder().tlsCa(file).build());
      rejects("tlsCert", () -> Client.builder().tlsCert(file).tlsKey(file).build());
    }
    rejects("tlsCert", () -> Client.builder().tlsKey(junk).build());
    rejects("timeout", () -> Client.builder().timeout(Duration.ZERO));
    rejects("wait", () -> HoldOptions.waiting(ChronoUnit.FOREVER.getDuration()));
    for (Object value : List.of(Double.NaN, dir, Map.of(1, 2), "\ud83d")) {
      rejects("metadata", () -> HoldOptions.noWait().metadata(Map.of("a", value)));
    }
  }

  @Test
  void endpointsMayHaveUnderscoresAddressesAndPrefixes() {
    assertEquals(
        List.of(
            new Endpoint("HTTPS://node_1", true, "node_1", 443, "node_1", ""),
            new Endpoint("http://[::1]:81/a", false, "::1", 81, "[::1]:81", "/a")),
        Endpoint.parseAll(" HTTPS://node_1/,\nhttp://[::1]:81/a/,"));
  }

  @Test
  void fuzzedEndpointIsRejectedOrSafeInARequest() {
    Random random = new Random(1);
    for (int i = 0; i < 5000; i++) {
      var text = new StringBuilder("http://n1:8400/a");
      text.insert(random.nextInt(text.length() + 1), (char) random.nextInt(300));
      try {
        Endpoint endpoint = Endpoint.parseAll(text.toString()).get(0);
        assertTrue((endpoint.authority() + endpoint.prefix()).matches("[!-~]+"), text::toString);
      } catch (IllegalArgumentException e) {
        assertTrue(e.getMessage().startsWith("endpoints "), e::toString);
      }
    }
  }

  @Test
  void keyFileMayComeFromAnyEditorAndOutlastsBadContent() throws IOException {
    Path file = dir.resolve("key");
    for (byte[] content :
        List.of(
            "k1".getBytes(UTF_8), "\ufeff 'k1'\r\n\n".getBytes(UTF_8), "k1\r\n".getBytes(UTF_16))) {
      ApiKey key = ApiKey.fromFile(Files.write(file, content));
      Files.writeString(file, "");
      key.expire();
      assertEquals("k1", key.current());
    }
  }

  private static void rejects(String field, Executable action) {
    String message = assertThrows(IllegalArgumentException.class, action).getMessage();
    assertTrue(message.startsWith(field + " ") && !message.contains("secret"), message);
  }
}
