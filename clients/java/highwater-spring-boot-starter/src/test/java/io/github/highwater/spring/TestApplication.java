package io.github.highwater.spring;

import jakarta.persistence.EntityManagerFactory;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;

/**
 * An application with a JPA and a JDBC transaction manager, on the servers that servers_test.go
 * prepares.
 */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
class TestApplication {
  private static final Map<String, ConfigurableApplicationContext> SHARED =
      new ConcurrentHashMap<>();

  static String[] urls() {
    return System.getenv("TEST_JDBC_URLS").split(" ");
  }

  static ConfigurableApplicationContext shared(String url) {
    return SHARED.computeIfAbsent(url, TestApplication::start);
  }

  static ConfigurableApplicationContext start(String url, String... properties) {
    return new SpringApplicationBuilder(TestApplication.class)
        .properties(
            "spring.datasource.url=" + url,
            "spring.main.banner-mode=off",
            "spring.jpa.properties.hibernate.cache.use_second_level_cache=false",
            "management.endpoint.health.show-details=always")
        .properties(properties)
        .run();
  }

  @Bean
  PlatformTransactionManager jpa(EntityManagerFactory factory) {
    return new JpaTransactionManager(factory);
  }

  @Bean
  PlatformTransactionManager jdbc(DataSource dataSource) {
    return new JdbcTransactionManager(dataSource);
  }
}
