package io.github.highwater;

import io.github.highwater.internal.ApiKey;
import io.github.highwater.internal.Cluster;
import io.github.highwater.internal.Context;
import io.github.highwater.internal.DefaultClient;
import io.github.highwater.internal.Validate;
import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.PemSource;
import io.github.highwater.internal.net.SmallFiles;
import io.github.highwater.internal.net.Tls;
import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import javax.net.ssl.SSLContext;

/**
 * Configures a {@link Client}. A builder is not thread-safe.
 *
 * <p>An invalid setting causes an {@link IllegalArgumentException} whose message begins with the
 * setter's name. Files and environment variables are checked by {@link #build}, and all else at
 * once.
 */
public final class ClientBuilder {
  private final Map<String, String> environment;
  private List<Endpoint> endpoints;
  private ApiKey apiKey;
  private Path apiKeyFile;
  private PemSource tlsCa;
  private PemSource tlsCert;
  private PemSource tlsKey;
  private SSLContext sslContext;
  private Duration timeout = Duration.ofSeconds(10);
  private String holder;
  private ClientListener listener;

  ClientBuilder(Map<String, String> environment) {
    this.environment = environment;
  }

  /**
   * Sets the nodes' base URLs, which may also be separated by commas. The default is {@code
   * HIGHWATER_ENDPOINTS}, or {@code http://127.0.0.1:8400}.
   */
  public ClientBuilder endpoints(String... urls) {
    return endpoints(List.of(urls));
  }

  /** Sets the nodes' base URLs, like {@link #endpoints(String...)}. */
  public ClientBuilder endpoints(Collection<String> urls) {
    endpoints = Endpoint.parseAll(String.join(",", urls));
    return this;
  }

  /** Sets the API key, or none if it is empty. The default is {@code HIGHWATER_API_KEY}. */
  public ClientBuilder apiKey(String key) {
    apiKey = ApiKey.fixed(Objects.requireNonNull(key, "apiKey"));
    return this;
  }

  /**
   * Sets a file that holds an API key or a workload identity token. The client reads the file again
   * when its copy is a second old, and after a 401 response. The default is {@code
   * HIGHWATER_API_KEY_FILE}, unless an API key is set.
   */
  public ClientBuilder apiKeyFile(Path file) {
    apiKeyFile = Objects.requireNonNull(file, "apiKeyFile");
    return this;
  }

  /**
   * Sets the PEM bundle that verifies the nodes. The default is {@code HIGHWATER_TLS_CA}, or the
   * JVM's roots. Each new connection uses the current TLS files, or else their last valid contents.
   */
  public ClientBuilder tlsCa(Path file) {
    tlsCa = PemSource.file(Objects.requireNonNull(file, "tlsCa"));
    return this;
  }

  /** Like {@link #tlsCa}, for PEM text that is not in a file, such as a class path resource. */
  public ClientBuilder tlsCaPem(String pem) {
    Objects.requireNonNull(pem, "tlsCaPem");
    tlsCa = () -> pem;
    return this;
  }

  /**
   * Sets the client's PEM certificate. The default is {@code HIGHWATER_TLS_CERT}, or the JVM's key
   * store.
   */
  public ClientBuilder tlsCert(Path file) {
    tlsCert = PemSource.file(Objects.requireNonNull(file, "tlsCert"));
    return this;
  }

  /** Like {@link #tlsCert}, for PEM text that is not in a file. */
  public ClientBuilder tlsCertPem(String pem) {
    Objects.requireNonNull(pem, "tlsCertPem");
    tlsCert = () -> pem;
    return this;
  }

  /** Sets the certificate's unencrypted PEM key. The default is {@code HIGHWATER_TLS_KEY}. */
  public ClientBuilder tlsKey(Path file) {
    tlsKey = PemSource.file(Objects.requireNonNull(file, "tlsKey"));
    return this;
  }

  /** Like {@link #tlsKey}, for PEM text that is not in a file. */
  public ClientBuilder tlsKeyPem(String pem) {
    Objects.requireNonNull(pem, "tlsKeyPem");
    tlsKey = () -> pem;
    return this;
  }

  /**
   * Sets the initialized context of all TLS connections, in place of the PEM settings and their
   * environment variables. The client still verifies each node's host name.
   */
  public ClientBuilder sslContext(SSLContext context) {
    try {
      Objects.requireNonNull(context, "sslContext").createSSLEngine();
    } catch (IllegalStateException e) {
      throw new IllegalArgumentException("sslContext must be initialized", e);
    }
    sslContext = context;
    return this;
  }

  /**
   * Sets the time limit of each request, including its retries: 100 ms to 24 h. An acquire's wait
   * for a held resource does not count. The default is 10 s.
   */
  public ClientBuilder timeout(Duration timeout) {
    this.timeout = Validate.duration("timeout", timeout, 100);
    return this;
  }

  /** Sets the holder's name for leases. The default is {@code HIGHWATER_HOLDER}, or HOST:PID. */
  public ClientBuilder holder(String holder) {
    this.holder = Validate.holder(holder);
    return this;
  }

  /** Sets the one listener for retries, failovers, late renewals and losses. */
  public ClientBuilder listener(ClientListener listener) {
    this.listener = Objects.requireNonNull(listener, "listener");
    return this;
  }

  /**
   * Returns a new client, which must be closed. It has a daemon thread, but does not connect yet.
   */
  public Client build() {
    List<Endpoint> nodes =
        endpoints != null
            ? endpoints
            : Endpoint.parseAll(variable("ENDPOINTS").orElse("http://127.0.0.1:8400"));
    ApiKey key = chooseApiKey();
    Tls tls = chooseTls();
    String name =
        holder != null
            ? holder
            : Validate.holder(variable("HOLDER").orElseGet(ClientBuilder::process));
    Context context = Context.start(listener);
    return new DefaultClient(context, new Cluster(context, nodes, key, tls), timeout, name);
  }

  private ApiKey chooseApiKey() {
    if (apiKey != null && apiKeyFile != null) {
      throw new IllegalArgumentException("apiKey and apiKeyFile must not both be set");
    }
    if (apiKeyFile != null) {
      return ApiKey.fromFile(apiKeyFile);
    }
    return Optional.ofNullable(apiKey)
        .or(() -> variable("API_KEY").map(ApiKey::fixed))
        .or(() -> variable("API_KEY_FILE").map(Path::of).map(ApiKey::fromFile))
        .orElseGet(() -> ApiKey.fixed(""));
  }

  private Tls chooseTls() {
    if (sslContext == null) {
      return new Tls(pem(tlsCa, "TLS_CA"), pem(tlsCert, "TLS_CERT"), pem(tlsKey, "TLS_KEY"));
    }
    if (tlsCa != null || tlsCert != null || tlsKey != null) {
      throw new IllegalArgumentException(
          "sslContext must not be set together with tlsCa, tlsCert or tlsKey");
    }
    return new Tls(sslContext);
  }

  private PemSource pem(PemSource set, String variable) {
    return set != null ? set : variable(variable).map(Path::of).map(PemSource::file).orElse(null);
  }

  private Optional<String> variable(String name) {
    return Optional.ofNullable(environment.get("HIGHWATER_" + name))
        .map(String::strip)
        .filter(value -> !value.isEmpty());
  }

  private static String process() {
    // Prefer this file for the host's name, because InetAddress needs a working resolver.
    Path kernel = Path.of("/proc/sys/kernel/hostname");
    String host;
    try {
      host =
          Files.exists(kernel)
              ? SmallFiles.read(kernel, 200).strip()
              : InetAddress.getLocalHost().getHostName();
    } catch (IOException e) {
      host = "unknown";
    }
    return host + ":" + ProcessHandle.current().pid();
  }
}
