package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.ClientEvent;
import io.github.highwater.ClientListener;
import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.EnumMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.LongAdder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/**
 * Publishes metrics through Micrometer. No tag holds a resource name, because the number of names
 * is unbounded.
 */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(MeterBinder.class)
final class MetricsConfiguration {
  @Bean
  Meters highwaterMeters(Client client, FencingPostProcessor fencing) {
    return new Meters(client, fencing.coverage().counts());
  }

  static final class Meters implements MeterBinder, ClientListener {
    private final Client client;
    private final TransactionCounts transactions;
    private final Map<ClientEvent.Kind, LongAdder> events = new EnumMap<>(ClientEvent.Kind.class);

    Meters(Client client, TransactionCounts transactions) {
      this.client = client;
      this.transactions = transactions;
      for (var kind : ClientEvent.Kind.values()) {
        events.put(kind, new LongAdder());
      }
    }

    @Override
    public void onEvent(ClientEvent event) {
      events.get(event.kind()).increment();
    }

    @Override
    public void bindTo(MeterRegistry registry) {
      Gauge.builder("highwater.client.leases", client, Client::heldLeases)
          .description("Leases that this client is renewing")
          .register(registry);
      for (var kind : ClientEvent.Kind.values()) {
        FunctionCounter.builder("highwater.client.events", events.get(kind), LongAdder::sum)
            .description("Retries, failovers, late renewals and lost leases")
            .tag("kind", tag(kind))
            .register(registry);
      }
      for (var outcome : TransactionCounts.Outcome.values()) {
        FunctionCounter.builder(
                "highwater.client.transactions", transactions.of(outcome), LongAdder::sum)
            .description("Spring transactions that presented tokens")
            .tag("outcome", tag(outcome))
            .register(registry);
      }
    }

    private static String tag(Enum<?> value) {
      return value.name().toLowerCase(Locale.ROOT).replace('_', '-');
    }
  }
}
