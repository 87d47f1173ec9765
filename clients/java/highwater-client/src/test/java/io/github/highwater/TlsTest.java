package io.github.highwater;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Random;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/**
 * TestClientSurvivesFaults starts the gateways, each with a CA of its own, and writes their files.
 */
@Tag("servers")
@Timeout(180)
class TlsTest {
  private static final Duration PATIENCE = Duration.ofMinutes(1);
  private static final String PASSWORD = "password";

  @TempDir Path dir;

  @Test
  void newConnectionsUseRotatedFilesOrTheLastValidOnes() throws IOException {
    install("old", "ca.crt", "app.crt", "app.key");
    try (Client client = client(read("new", "url"))) {
      assertThrows(UnavailableException.class, () -> client.ping(Duration.ofSeconds(1)));
      install("new", "ca.crt");
      assertThrows(UnavailableException.class, () -> client.ping(Duration.ofSeconds(1)));
      install("new", "app.crt", "app.key");
      client.ping(PATIENCE);
      install("old", "app.key");
      Files.writeString(
          dir.resolve("ca.crt"), read("old", "ca.crt") + read("new", "ca.crt").substring(0, 99));
      client.ping(PATIENCE);
    }
  }

  @Test
  void hostNameIsVerified() throws IOException {
    install("misnamed", "ca.crt", "app.crt", "app.key");
    try (Client client = client(read("misnamed", "url"))) {
      String message =
          assertThrows(UnavailableException.class, () -> client.ping(Duration.ofSeconds(5)))
              .getMessage();
      assertTrue(message.contains("subject alternative names"), message);
    }
  }

  @Test
  void hostNameWithoutADotIsSentForSni() throws IOException {
    install("sni", "ca.crt", "app.crt", "app.key");
    try (Client client = client(read("sni", "url"))) {
      client.ping(PATIENCE);
    }
  }

  @Test
  void ownCaKeepsTheKeyStoreOfTheJvm() throws Exception {
    Path file = dir.resolve("keys.p12");
    try (var out = Files.newOutputStream(file)) {
      keyStore("new").store(out, PASSWORD.toCharArray());
    }
    var properties =
        Map.of(
            "javax.net.ssl.keyStore", file.toString(), "javax.net.ssl.keyStorePassword", PASSWORD);
    properties.forEach(System::setProperty);
    try (Client client =
        Client.builder().endpoints(read("new", "url")).tlsCaPem(read("new", "ca.crt")).build()) {
      client.ping(PATIENCE);
    } finally {
      properties.keySet().forEach(System::clearProperty);
    }
  }

  @Test
  void applicationsContextIsUsedAndHostNamesAreStillVerified() throws Exception {
    try (Client client = withContext("new").build()) {
      client.ping(PATIENCE);
    }
    try (Client client = withContext("misnamed").build()) {
      String message =
          assertThrows(UnavailableException.class, () -> client.ping(Duration.ofSeconds(5)))
              .getMessage();
      assertTrue(message.contains("subject alternative names"), message);
    }
    assertThrows(
        IllegalArgumentException.class, withContext("new").tlsCaPem(read("new", "ca.crt"))::build);
  }

  private static ClientBuilder withContext(String gateway) throws Exception {
    KeyStore store = keyStore(gateway);
    var keys = KeyManagerFactory.getInstance("PKIX");
    keys.init(store, PASSWORD.toCharArray());
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    return Client.builder().endpoints(read(gateway, "url")).sslContext(context);
  }

  /** Returns a store with a gateway's CA, and with its client's certificate and TLS key. */
  private static KeyStore keyStore(String gateway) throws Exception {
    var certificates = CertificateFactory.getInstance("X.509");
    Certificate own =
        certificates.generateCertificate(new ByteArrayInputStream(der(gateway, "app.crt")));
    var key =
        KeyFactory.getInstance(own.getPublicKey().getAlgorithm())
            .generatePrivate(new PKCS8EncodedKeySpec(der(gateway, "app.key")));
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    store.setKeyEntry("app", key, PASSWORD.toCharArray(), new Certificate[] {own});
    store.setCertificateEntry(
        "ca", certificates.generateCertificate(new ByteArrayInputStream(der(gateway, "ca.crt"))));
    return store;
  }

  private static byte[] der(String gateway, String file) throws IOException {
    return Base64.getMimeDecoder().decode(read(gateway, file).replaceAll("-----.*-----", ""));
  }

  @Test
  void messagesMaySpanTlsRecords() throws IOException {
    install("old", "ca.crt", "app.crt", "app.key");
    Map<String, Object> metadata = Map.of("text", "é".repeat(2000));
    try (Client client = builder(read("old", "url")).apiKey("k".repeat(60_000)).build();
        Lease lease = client.hold("tls", HoldOptions.noWait().metadata(metadata))) {
      assertEquals(metadata, client.get(lease.resource()).orElseThrow().metadata());
    }
  }

  @Test
  void commonKeyFormatsAreReadAndCorruptOnesNamed() throws IOException {
    Random random = new Random(1);
    for (String format : List.of("rsa", "ec", "ed25519")) {
      String pem = read("formats", format);
      Path file = Files.writeString(dir.resolve(format), "\ufeff" + pem.replace("\n", "\r\n"));
      ClientBuilder builder =
          Client.builder().endpoints(read("old", "url")).tlsCert(file).tlsKey(file);
      builder.build().close();
      for (int i = 0; i < 200; i++) {
        int at = random.nextInt(pem.length());
        Files.writeString(
            file, pem.substring(0, at) + (char) random.nextInt(128) + pem.substring(at + 1));
        try {
          builder.build().close();
        } catch (IllegalArgumentException e) {
          assertTrue(e.getMessage().startsWith("tlsCert and tlsKey"), e::toString);
        }
      }
    }
  }

  private Client client(String url) {
    return builder(url).build();
  }

  private ClientBuilder builder(String url) {
    return Client.builder()
        .endpoints(url)
        .timeout(PATIENCE)
        .tlsCa(dir.resolve("ca.crt"))
        .tlsCert(dir.resolve("app.crt"))
        .tlsKey(dir.resolve("app.key"));
  }

  private void install(String from, String... files) throws IOException {
    for (String file : files) {
      Files.writeString(dir.resolve(file), read(from, file));
    }
  }

  private static String read(String from, String file) throws IOException {
    return Files.readString(Path.of(System.getenv("TLS_FILES"), from, file));
  }
}
