package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.ClientBuilder;
import io.github.highwater.HoldOptions;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.boot.ssl.NoSuchSslBundleException;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.core.io.ClassPathResource;
import org.springframework.util.ResourceUtils;
import org.springframework.util.StringUtils;

/**
 * The settings under {@code highwater}. A setting that is absent keeps the default of {@link
 * Client#builder}. An unknown or invalid setting stops the application from starting.
 *
 * <p>A PEM file is a path, or a location that begins with {@code file:} or {@code classpath:}.
 *
 * <p>Durations are bound as text and need a unit, because Spring would read {@code 10} as 10 ms.
 *
 * @param endpoints the URLs of the cluster's nodes
 * @param apiKey the API key
 * @param apiKeyFile a file that holds the API key
 * @param tlsCa a PEM file of the certificate authorities to trust
 * @param tlsCert a PEM file with the client's certificate
 * @param tlsKey a PEM file with the private key of the client's certificate
 * @param timeout the limit of one call, including its retries
 * @param holder the name under which leases are held
 * @param transactions which transactions present tokens
 * @param shedlock the settings of {@code highwater-shedlock}
 * @param ssl the SSL bundle to use in place of the PEM files
 */
@ConfigurationProperties(prefix = "highwater", ignoreUnknownFields = false)
public record HighwaterProperties(
    List<String> endpoints,
    String apiKey,
    String apiKeyFile,
    String tlsCa,
    String tlsCert,
    String tlsKey,
    String timeout,
    String holder,
    @DefaultValue Transactions transactions,
    @DefaultValue ShedLock shedlock,
    @DefaultValue Ssl ssl) {
  private static final String CLASSPATH = "classpath:";

  /** Creates the settings. */
  @ConstructorBinding
  public HighwaterProperties {}

  /** Creates settings without an SSL bundle. */
  public HighwaterProperties(
      List<String> endpoints,
      String apiKey,
      String apiKeyFile,
      String tlsCa,
      String tlsCert,
      String tlsKey,
      String timeout,
      String holder,
      Transactions transactions,
      ShedLock shedlock) {
    this(
        endpoints,
        apiKey,
        apiKeyFile,
        tlsCa,
        tlsCert,
        tlsKey,
        timeout,
        holder,
        transactions,
        shedlock,
        new Ssl(null));
  }

  /**
   * The settings under {@code highwater.ssl}.
   *
   * @param bundle the name of a bundle under {@code spring.ssl.bundle}
   */
  public record Ssl(String bundle) {}

  /**
   * The settings under {@code highwater.transactions}.
   *
   * @param enabled whether databases are sealed and transactions present tokens
   * @param managers the bean names of the transaction managers to fence; if empty, all
   * @param allowSecondLevelCache declares that Hibernate's second-level cache holds no guarded data
   * @param allowDetachedEntities whether work under a lease may save entities that were loaded
   *     outside it without comparing them with the database
   */
  public record Transactions(
      @DefaultValue("true") boolean enabled,
      @DefaultValue List<String> managers,
      boolean allowSecondLevelCache,
      boolean allowDetachedEntities) {}

  /**
   * The settings under {@code highwater.shedlock}.
   *
   * @param ttl how long a job's lease lasts without renewal: 1 s to 24 h
   */
  public record ShedLock(String ttl) {
    /** Returns the TTL, which is 15 s by default. */
    public Duration leaseTtl() {
      HoldOptions defaults = HoldOptions.noWait();
      return apply("shedlock.ttl", ttl, text -> defaults.ttl(duration(text)))
          .orElse(defaults)
          .ttl();
    }
  }

  Client build(ClientBuilder builder, Supplier<SslBundles> bundles) {
    if (endpoints != null) {
      String urls = String.join(",", endpoints);
      if (apply("endpoints", urls, text -> builder.endpoints(endpoints)).isEmpty()) {
        throw new IllegalArgumentException("highwater.endpoints must list at least one URL");
      }
    }
    apply("api-key", apiKey, builder::apiKey);
    apply("api-key-file", apiKeyFile, text -> builder.apiKeyFile(path(text)));
    applyFile("tls-ca", tlsCa, builder::tlsCa, builder::tlsCaPem);
    applyFile("tls-cert", tlsCert, builder::tlsCert, builder::tlsCertPem);
    applyFile("tls-key", tlsKey, builder::tlsKey, builder::tlsKeyPem);
    apply("ssl.bundle", ssl.bundle(), name -> builder.sslContext(context(bundles.get(), name)));
    apply("timeout", timeout, text -> builder.timeout(duration(text)));
    apply("holder", holder, builder::holder);
    try {
      return builder.build();
    } catch (IllegalArgumentException e) {
      // The builder's messages start with the name of a setter or an environment variable.
      String setter = e.getMessage().split("\\W", 2)[0];
      if (setter.startsWith("HIGHWATER_")) {
        throw e;
      }
      throw invalid(setter.replaceAll("([A-Z])", "-$1").toLowerCase(Locale.ROOT), e);
    }
  }

  private SSLContext context(SslBundles bundles, String name) {
    if (Stream.of(tlsCa, tlsCert, tlsKey).anyMatch(StringUtils::hasText)) {
      throw new IllegalArgumentException("it must not be set with tls-ca, tls-cert or tls-key");
    }
    if (bundles == null) {
      throw new IllegalArgumentException("the application has no SslBundles bean");
    }
    try {
      return BundleSslContext.of(bundles, name);
    } catch (NoSuchSslBundleException e) {
      throw new IllegalArgumentException("spring.ssl.bundle has no bundle named " + name, e);
    }
  }

  /**
   * Passes a PEM setting to the builder. A file is passed by path, so that the client rereads it. A
   * class path resource is passed by content, because it can be inside a jar, and never changes.
   */
  private static void applyFile(
      String property,
      String value,
      Function<Path, ClientBuilder> file,
      Function<String, ClientBuilder> content) {
    apply(
        property,
        value,
        text ->
            text.startsWith(CLASSPATH)
                ? content.apply(resource(text.substring(CLASSPATH.length())))
                : file.apply(path(text)));
  }

  private static Path path(String location) {
    try {
      return location.startsWith("file:")
          ? ResourceUtils.getFile(location).toPath()
          : Path.of(location);
    } catch (IOException e) {
      throw new IllegalArgumentException("it must be a path or a file: URL", e);
    }
  }

  private static String resource(String name) {
    try {
      return new ClassPathResource(name).getContentAsString(StandardCharsets.UTF_8);
    } catch (IOException e) {
      throw new IllegalArgumentException("the class path has no resource " + name, e);
    }
  }

  /** Passes a value to a setter unless it is blank, and names the property in any error. */
  private static <T> Optional<T> apply(String property, String value, Function<String, T> setter) {
    if (value == null || value.isBlank()) {
      return Optional.empty();
    }
    if (value.contains("${")) {
      throw new IllegalArgumentException(
          "highwater." + property + " has an unresolved placeholder");
    }
    try {
      return Optional.of(setter.apply(value.strip()));
    } catch (IllegalArgumentException e) {
      throw invalid(property, e);
    }
  }

  private static Duration duration(String text) {
    if (text.matches("[+-]?[\\d.]+")) {
      throw new IllegalArgumentException("a duration needs a unit, as in 10s");
    }
    return DurationStyle.detectAndParse(text);
  }

  private static IllegalArgumentException invalid(String property, IllegalArgumentException cause) {
    return new IllegalArgumentException(
        "highwater." + property + " is invalid: " + cause.getMessage(), cause);
  }

  /** Returns a description that omits the API key. */
  @Override
  public String toString() {
    return "HighwaterProperties[endpoints=" + endpoints + "]";
  }
}
