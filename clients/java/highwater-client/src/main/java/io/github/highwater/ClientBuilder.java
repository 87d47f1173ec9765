package io.github.highwater;

import io.github.highwater.internal.ApiKey;
import io.github.highwater.internal.Cluster;
import io.github.highwater.internal.Context;
import io.github.highwater.internal.DefaultClient;
import io.github.highwater.internal.Validate;
import io.github.highwater.internal.net.Endpoint;
import io.github.highwater.internal.net.SmallFiles;
import io.github.highwater.internal.net.TlsFiles;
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
  private Path tlsCa;
  private Path tlsCert;
  private Path tlsKey;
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
   * Sets a file with an API key or a token. It is read again after a second, and after a 401. The
   * default is {@code HIGHWATER_API_KEY_FILE}, unless there is an API key.
   */
  public ClientBuilder apiKeyFile(Path file) {
    apiKeyFile = Objects.requireNonNull(file, "apiKeyFile");
    return this;
  }

  /**
   * Sets the PEM bundle that verifies the nodes. The default is {@code HIGHWATER_TLS_CA}, or the
   * JVM's roots. Each new connection uses the current TLS files, or else the last valid ones.
   */
  public ClientBuilder tlsCa(Path file) {
    tlsCa = Objects.requireNonNull(file, "tlsCa");
    return this;
  }

  /** Sets the client's PEM certificate. The default is {@code HIGHWATER_TLS_CERT}. */
  public ClientBuilder tlsCert(Path file) {
    tlsCert = Objects.requireNonNull(file, "tlsCert");
    return this;
  }

  /** Sets the certificate's unencrypted PEM key. The default is {@code HIGHWATER_TLS_KEY}. */
  public ClientBuilder tlsKey(Path file) {
    tlsKey = Objects.requireNonNull(file, "tlsKey");
    return this;
  }

  /**
   * Limits each request with its retries, not counting a wait: 100 ms to 24 h. The default is 10 s.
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
    TlsFiles tls =
        new TlsFiles(file(tlsCa, "TLS_CA"), file(tlsCert, "TLS_CERT"), file(tlsKey, "TLS_KEY"));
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

  private Path file(Path set, String variable) {
    return set != null ? set : variable(variable).map(Path::of).orElse(null);
  }

  private Optional<String> variable(String name) {
    return Optional.ofNullable(environment.get("HIGHWATER_" + name))
        .map(String::strip)
        .filter(value -> !value.isEmpty());
  }

  private static String process() {
    Path kernel = Path.of("/proc/sys/kernel/hostname"); // needs no resolver, unlike InetAddress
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
