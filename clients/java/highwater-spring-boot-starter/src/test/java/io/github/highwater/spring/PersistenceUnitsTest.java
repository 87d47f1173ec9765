package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.highwater.HoldOptions;
import io.github.highwater.testing.TestClient;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import javax.sql.DataSource;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.hibernate.engine.jdbc.connections.spi.AbstractDataSourceBasedMultiTenantConnectionProviderImpl;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionTemplate;

/** A factory that may well be safe starts, with a warning that says when it is not. */
@Tag("servers")
@Timeout(180)
class PersistenceUnitsTest {
  private static final Logger LOGGER = Logger.getLogger("io.github.highwater");
  private static final String CACHE = "hibernate.cache.use_second_level_cache";

  private final List<String> log = new CopyOnWriteArrayList<>();
  private final String id = UUID.randomUUID().toString();
  private final ApplicationContextRunner runner =
      new ApplicationContextRunner()
          .withConfiguration(AutoConfigurations.of(HighwaterAutoConfiguration.class))
          .withBean(TestClient.class, TestClient::new)
          .withBean(ConfigurationTest.UsesLeases.class)
          .withBean(DataSource.class, () -> new DriverManagerDataSource(TestApplication.urls()[0]));

  @BeforeEach
  void captureLog() {
    LOGGER.setFilter(entry -> !log.add(entry.getMessage()));
  }

  @AfterEach
  void stop() {
    LOGGER.setFilter(null);
  }

  @Test
  void tenantsThatShareAPoolAreFenced() {
    runner
        .withUserConfiguration(SharedPool.class)
        .run(context -> {
          var transaction = new TransactionTemplate(context.getBean(JpaTransactionManager.class));
          EntityManager entities =
              SharedEntityManagerCreator.createSharedEntityManager(
                  context.getBean(EntityManagerFactory.class));
          var invoice = new Invoice();
          invoice.id = id;
          Runnable insert =
              () -> transaction.executeWithoutResult(status -> entities.persist(invoice));
          assertThatThrownBy(insert::run).hasStackTraceContaining("fence unclaimed");
          underLease(context, insert);
        });
    assertThat(log).anyMatch(line -> line.contains("a pool for each tenant"));
  }

  @Test
  void factoryWithoutAManagerCanHaveACache() {
    runner
        .withUserConfiguration(Cached.class)
        .run(context -> {
          var jdbc = new JdbcTemplate(context.getBean(DataSource.class));
          underLease(context, () -> jdbc.update("INSERT INTO invoices VALUES (?, 0)", id));
        });
    assertThat(log).anyMatch(line -> line.contains("second-level cache"));
  }

  private void underLease(ApplicationContext context, Runnable work) {
    context.getBean(LeaseTemplate.class).run(id, HoldOptions.noWait(), work);
  }

  private static LocalContainerEntityManagerFactoryBean factory(
      DataSource pool, Map<String, ?> properties) {
    var factory = new LocalContainerEntityManagerFactoryBean();
    factory.setDataSource(pool);
    factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
    factory.setManagedTypes(PersistenceManagedTypes.of(Invoice.class.getName()));
    factory.setJpaPropertyMap(properties);
    return factory;
  }

  static class Cached {
    @Bean
    LocalContainerEntityManagerFactoryBean cached(DataSource pool) {
      return factory(pool, Map.of(CACHE, true));
    }
  }

  static class SharedPool {
    @Bean
    LocalContainerEntityManagerFactoryBean tenants(DataSource pool) {
      var provider =
          new AbstractDataSourceBasedMultiTenantConnectionProviderImpl<String>() {
            @Override
            protected DataSource selectAnyDataSource() {
              return pool;
            }

            @Override
            protected DataSource selectDataSource(String tenant) {
              return pool;
            }
          };
      var resolver =
          new CurrentTenantIdentifierResolver<String>() {
            @Override
            public String resolveCurrentTenantIdentifier() {
              return "public";
            }

            @Override
            public boolean validateExistingCurrentSessions() {
              return false;
            }
          };
      return factory(
          pool,
          Map.of(
              CACHE,
              false,
              "hibernate.multi_tenant_connection_provider",
              provider,
              "hibernate.tenant_identifier_resolver",
              resolver));
    }

    @Bean
    JpaTransactionManager manager(EntityManagerFactory tenants) {
      return new JpaTransactionManager(tenants);
    }
  }
}
