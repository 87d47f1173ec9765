package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import io.github.highwater.LeaseLostException;
import io.micrometer.core.instrument.MeterRegistry;
import java.util.UUID;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.context.ConfigurableApplicationContext;

@Tag("servers")
class ActuatorTest {
  private final ConfigurableApplicationContext context =
      TestApplication.shared(TestApplication.urls()[0]);

  @Test
  void healthEndpointReportsTheCluster() throws Exception {
    Object endpoint = context.getBean("healthEndpoint"); // its type depends on Boot's version
    Object health =
        endpoint
            .getClass()
            .getMethod("healthForPath", String[].class)
            .invoke(endpoint, (Object) new String[] {"highwater"});
    assertThat(health).extracting("status.code").isEqualTo("UP");
  }

  @Test
  @Timeout(180)
  void metricsCountLeasesAndLosses() throws Exception {
    MeterRegistry meters = context.getBean(MeterRegistry.class);
    var held = meters.get("highwater.client.leases").gauge();
    var losses = meters.get("highwater.client.events").tag("kind", "loss").functionCounter();
    Lease lease =
        context.getBean(Client.class).hold(UUID.randomUUID().toString(), HoldOptions.noWait());
    assertThat(held.value()).isEqualTo(1);
    lease.markLost(new LeaseLostException("fenced", null));
    lease.release();
    while (losses.count() == 0) {
      Thread.sleep(10);
    }
    assertThat(held.value()).isZero();
  }
}
