package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.Client;
import io.github.highwater.UnavailableException;
import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarOutputStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.ssl.SslBundleRegistry;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Settings that only a server can confirm. servers_test.go starts the servers. */
@Tag("servers")
@Timeout(180)
class StartupTest {
  private static final Duration PATIENCE = Duration.ofMinutes(1);

  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(
              AutoConfigurations.of(HighwaterAutoConfiguration.class, SslAutoConfiguration.class));

  @ParameterizedTest
  @MethodSource("io.github.highwater.spring.TestApplication#urls")
  void guardIsRequiredOnlyIfLeasesAreUsed(String url) {
    with(new DriverManagerDataSource(url))
        .withBean(ConfigurationTest.UsesLeases.class)
        .run(context -> assertThat(context).hasNotFailed());
    var denied = with(new DriverManagerDataSource(url.replace("user=app", "user=reader")));
    denied.run(context -> assertThat(context).hasNotFailed());
    denied
        .withBean(ConfigurationTest.UsesLeases.class)
        .run(context ->
            assertThat(context)
                .getFailure()
                .hasMessageContainingAll("'jdbc'", "highwater fence install"));
  }

  @Test
  void replicaThatAnUnknownRouterChoosesIsRefused() {
    var replica = new DriverManagerDataSource(System.getenv("TEST_REPLICA_URL"));
    var router =
        new DelegatingDataSource(new DriverManagerDataSource(TestApplication.urls()[0])) {
          @Override
          public Connection getConnection() throws SQLException {
            return TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                ? replica.getConnection()
                : super.getConnection();
          }
        };
    with(new LazyConnectionDataSourceProxy(router))
        .withBean(ConfigurationTest.UsesLeases.class)
        .run(context ->
            assertThat(context).getFailure().hasMessageContaining("setReadOnlyDataSource"));
    with(replica)
        .withBean(ConfigurationTest.UsesLeases.class)
        .run(context -> assertThat(context).getFailure().hasMessageContaining("primary"));
  }

  @Test
  void sslBundleIsUsedAndReloaded() throws Exception {
    gateway()
        .withPropertyValues(bundle("current", "other"))
        .withPropertyValues(bundle("next", "gateway"))
        .withPropertyValues("highwater.ssl.bundle=current")
        .run(context -> {
          Client client = context.getBean(Client.class);
          assertThatThrownBy(() -> client.ping(Duration.ofSeconds(1)))
              .isInstanceOf(UnavailableException.class);
          context
              .getBean(SslBundleRegistry.class)
              .updateBundle("current", context.getBean(SslBundles.class).getBundle("next"));
          client.ping(PATIENCE);
        });
  }

  @Test
  void sslBundlesProtocolsApply() throws Exception {
    gateway()
        .withPropertyValues(bundle("current", "gateway"))
        .withPropertyValues(
            "highwater.ssl.bundle=current",
            "spring.ssl.bundle.pem.current.options.enabled-protocols=TLSv1.3")
        .run(context ->
            assertThatThrownBy(() -> context.getBean(Client.class).ping(Duration.ofSeconds(5)))
                .hasMessageContaining("protocol"));
  }

  @Test
  void pemFilesCanBeInsideAJar(@TempDir Path directory) throws Exception {
    Path jar = directory.resolve("tls.jar");
    try (var out = new JarOutputStream(Files.newOutputStream(jar))) {
      for (String name : List.of("ca.crt", "app.key")) {
        out.putNextEntry(new JarEntry("tls/" + name));
        Files.copy(file("gateway", name), out);
      }
    }
    try (var loader =
        new URLClassLoader(new URL[] {jar.toUri().toURL()}, getClass().getClassLoader())) {
      gateway()
          .withClassLoader(loader)
          .withPropertyValues(
              "highwater.tls-ca=classpath:tls/ca.crt",
              "highwater.tls-cert=" + file("gateway", "app.crt").toUri(),
              "highwater.tls-key=classpath:/tls/app.key")
          .run(context -> context.getBean(Client.class).ping(PATIENCE));
    }
  }

  private ApplicationContextRunner with(DataSource dataSource) {
    return runner.withBean(
        "jdbc", JdbcTransactionManager.class, () -> new JdbcTransactionManager(dataSource));
  }

  /** The gateway speaks only TLS 1.2, and requires a client certificate. */
  private ApplicationContextRunner gateway() throws IOException {
    return runner.withPropertyValues(
        "highwater.endpoints=" + Files.readString(file("gateway", "url")));
  }

  private static String[] bundle(String name, String directory) {
    String prefix = "spring.ssl.bundle.pem." + name;
    return new String[] {
      prefix + ".truststore.certificate=" + file(directory, "ca.crt").toUri(),
      prefix + ".keystore.certificate=" + file(directory, "app.crt").toUri(),
      prefix + ".keystore.private-key=" + file(directory, "app.key").toUri()
    };
  }

  private static Path file(String directory, String name) {
    return Path.of(System.getenv("TLS_FILES"), directory, name);
  }
}
