package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.Client;
import io.github.highwater.ClientClosedException;
import io.github.highwater.HoldOptions;
import io.github.highwater.testing.TestClient;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.IsolationLevelDataSourceRouter;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;

class ConfigurationTest {
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class));

  @ParameterizedTest
  @ValueSource(
      strings = {
        "endpoints=ftp://127.0.0.1",
        "endpoints=",
        "endpoint=https://127.0.0.1",
        "timeout=10",
        "timeout=soon",
        "timeout=-1s",
        "api-key=${UNSET_VARIABLE}",
        "api-key-file=missing",
        "tls-ca=missing",
        "tls-ca=pom.xml",
        "tls-ca=classpath:missing",
        "tls-ca=classpath:logback-test.xml",
        "tls-cert=missing",
        "ssl.bundle=missing",
        "holder=a\bb",
        "transactions.enabled=perhaps",
        "transactions.managers=missing"
      })
  void badSettingFailsAtStartupAndIsNamed(String setting) {
    runner
        .withPropertyValues("highwater.endpoints=https://127.0.0.1", "highwater." + setting)
        .run(context ->
            assertThat(context)
                .getFailure()
                .hasStackTraceContaining(
                    "highwater." + setting.substring(0, setting.indexOf('='))));
  }

  @Test
  void blankSettingsKeepTheirDefaultsAndTheKeyIsNotPrinted() {
    runner
        .withPropertyValues(
            "highwater.endpoints=http://127.0.0.1:1, http://127.0.0.1:2,",
            "highwater.tls-ca=",
            "highwater.timeout=PT5S",
            "highwater.apiKey=secret")
        .run(context ->
            assertThat(context.getBean(HighwaterProperties.class).toString())
                .doesNotContain("secret"));
  }

  @Test
  void onlySelectedManagersAreFenced() {
    Supplier<PlatformTransactionManager> manager =
        () -> new JdbcTransactionManager(new DriverManagerDataSource());
    var two =
        runner
            .withBean("a", PlatformTransactionManager.class, manager)
            .withBean("b", PlatformTransactionManager.class, manager);
    two.run(context -> assertThat(fenced(context)).containsOnly("a", "b"));
    two.withPropertyValues("highwater.transactions.managers=b")
        .run(context -> assertThat(fenced(context)).containsOnly("b"));
    two.withPropertyValues("highwater.transactions.enabled=false")
        .run(context -> assertThat(fenced(context)).isEmpty());
  }

  private static List<String> fenced(ApplicationContext context) {
    return context.getBeansOfType(JdbcTransactionManager.class).entrySet().stream()
        .filter(bean ->
            bean.getValue().getTransactionExecutionListeners().stream()
                .anyMatch(FencingListener.class::isInstance))
        .map(Map.Entry::getKey)
        .toList();
  }

  @Test
  void dataSourceThatCannotBeSubclassedIsLeftAlone() {
    final class Final extends DriverManagerDataSource {}
    class FinalMethod extends DriverManagerDataSource {
      @Override
      public final int getLoginTimeout() {
        return 1;
      }
    }
    for (DataSource own : List.of(new Final(), new FinalMethod())) {
      runner
          .withBean(DataSource.class, () -> own)
          .run(context -> assertThat(context.getBean(DataSource.class)).isSameAs(own));
    }
  }

  @Test
  void unreachableDatabaseDoesNotPreventStartup() {
    runner
        .withBean(
            PlatformTransactionManager.class,
            () -> new JdbcTransactionManager(new DriverManagerDataSource("jdbc:absent:")))
        .withBean(UsesLeases.class)
        .run(context -> assertThat(context).hasNotFailed());
  }

  record UsesLeases(LeaseTemplate leases) {}

  @Test
  void applicationsOwnClientClosesAfterItsOtherBeans() {
    var client = new TestClient();
    var heldAtShutdown = new AtomicBoolean();
    DisposableBean lastJob =
        () -> heldAtShutdown.set(client.hold("job", HoldOptions.noWait()).release());
    runner
        .withBean(DisposableBean.class, () -> lastJob)
        .withBean(Client.class, () -> client)
        .run(context -> assertThat(context).hasNotFailed());
    assertThat(heldAtShutdown).isTrue();
    assertThatThrownBy(() -> client.get("job")).isInstanceOf(ClientClosedException.class);
  }

  @Test
  void managerThatCannotBeFencedIsRefusedUnlessLeftOut() {
    @SuppressWarnings("serial")
    var jta =
        new JtaTransactionManager() {
          @Override
          public void afterPropertiesSet() {} // needs no JTA provider
        };
    // A reactive manager shares only this interface with the others.
    for (var manager : List.of(jta, new TransactionManager() {})) {
      var both =
          runner
              .withBean("other", TransactionManager.class, () -> manager)
              .withBean(
                  "jdbc",
                  PlatformTransactionManager.class,
                  () -> new JdbcTransactionManager(new DriverManagerDataSource()));
      both.run(context ->
          assertThat(context)
              .getFailure()
              .hasMessageContaining("cannot fence transaction manager 'other'"));
      for (String remedy : List.of("managers=jdbc", "enabled=false")) {
        both.withPropertyValues("highwater.transactions." + remedy)
            .run(context -> assertThat(context).hasNotFailed());
      }
    }
  }

  @Test
  void failedSealNamesItsManager() {
    var denied =
        new DelegatingDataSource(new DriverManagerDataSource()) {
          @Override
          public Connection getConnection() throws SQLException {
            throw new SQLException("permission denied", "42501");
          }
        };
    runner
        .withBean(TestClient.class, TestClient::new)
        .withBean(
            "reports", PlatformTransactionManager.class, () -> new JdbcTransactionManager(denied))
        .run(context ->
            assertThatThrownBy(() ->
                    context.getBean(LeaseTemplate.class).run("job", HoldOptions.noWait(), () -> {}))
                .hasMessageContainingAll(
                    "'reports'", "highwater.transactions.managers", "permission denied"));
  }

  @Test
  void routingDataSourceIsRefused() {
    runner
        .withBean(
            PlatformTransactionManager.class,
            () ->
                new JdbcTransactionManager(
                    new DelegatingDataSource(new IsolationLevelDataSourceRouter())))
        .run(
            context -> assertThat(context).getFailure().hasMessageContaining("routing DataSource"));
  }

  @Test
  void silentClusterIsUnhealthyButDoesNotPreventStartup() throws Exception {
    try (var silent = new ServerSocket(0, 50, InetAddress.getLoopbackAddress())) {
      runner
          .withPropertyValues("highwater.endpoints=http://127.0.0.1:" + silent.getLocalPort())
          .run(context -> {
            Object indicator = context.getBean("highwaterHealthIndicator");
            Object health =
                indicator.getClass().getInterfaces()[0].getMethod("health").invoke(indicator);
            assertThat(health).extracting("status.code").isEqualTo("DOWN");
          });
    }
  }

  @Test
  void healthIndicatorCanBeDisabled() {
    runner
        .withPropertyValues("management.health.highwater.enabled=false")
        .run(context -> assertThat(context).doesNotHaveBean("highwaterHealthIndicator"));
  }
}
