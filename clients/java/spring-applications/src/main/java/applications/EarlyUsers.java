package applications;

import io.github.highwater.spring.LeaseTemplate;
import jakarta.persistence.PostLoad;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.context.support.GenericApplicationContext;

/** Beans that depend on the starter's, and that Spring creates before the transaction manager. */
final class EarlyUsers {
  private EarlyUsers() {}

  record Service(LockProvider locks) {}

  record Migration(LeaseTemplate leases) {}

  /**
   * An entity listener, which Hibernate asks Spring to create while the {@code
   * EntityManagerFactory} starts.
   */
  static class Listener {
    Listener(ObjectProvider<Service> services) {
      services.ifAvailable(service -> {});
    }

    @PostLoad
    void loaded(Object entity) {}
  }

  static void define(GenericApplicationContext beans, Design design) {
    switch (design.earlyUser()) {
      case NONE -> {}
      case ENTITY_LISTENER ->
          beans.registerBean(
              Service.class,
              () -> new Service(beans.getBean(LockProvider.class)),
              definition -> definition.setLazyInit(true));
      case MIGRATION -> {
        beans.registerBean(
            "migration", Migration.class, () -> new Migration(beans.getBean(LeaseTemplate.class)));
        // Make the entity manager factory and the transaction manager depend on the migration, as
        // Spring Boot does for Flyway.
        beans.addBeanFactoryPostProcessor(factory ->
            Stream.of("entityManagerFactory", "transactionManager")
                .filter(factory::containsBeanDefinition)
                .forEach(name -> factory.getBeanDefinition(name).setDependsOn("migration")));
      }
    }
  }
}
