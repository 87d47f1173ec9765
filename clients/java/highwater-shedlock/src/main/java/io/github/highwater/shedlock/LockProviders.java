package io.github.highwater.shedlock;

import io.github.highwater.spring.LeaseTemplate;
import java.lang.reflect.Method;
import java.util.Optional;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.LockProviderToUse;
import org.springframework.beans.BeansException;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.annotation.AnnotationUtils;

/** Finds the provider that ShedLock will choose for a job, and whether it takes leases. */
final class LockProviders {
  private final ConfigurableListableBeanFactory beans;

  LockProviders(ConfigurableListableBeanFactory beans) {
    this.beans = beans;
  }

  /** Describes a job's provider, unless the provider is Highwater's or wraps Highwater's. */
  Optional<String> foreignProviderOf(Class<?> type, Method job) {
    try {
      String name = nameFor(type, job);
      // Create the bean, because a lazy bean's dependencies are unknown until it exists.
      Object provider = beans.getBean(name);
      if (provider instanceof HighwaterLockProvider || wrapsOurs(name)) {
        return Optional.empty();
      }
      String origin =
          beans.containsBeanDefinition(name)
              ? beans.getBeanDefinition(name).getResourceDescription()
              : null;
      return Optional.of(
          "bean '%s' (%s)%s"
              .formatted(
                  name, provider.getClass().getName(), origin == null ? "" : " from " + origin));
    } catch (BeansException noProvider) {
      return Optional.empty(); // without a provider, ShedLock throws instead of running the job
    }
  }

  private String nameFor(Class<?> type, Method job) {
    boolean several = beans.getBeanNamesForType(LockProvider.class).length > 1;
    return Stream.of(
            AnnotationUtils.findAnnotation(job, LockProviderToUse.class),
            AnnotationUtils.findAnnotation(type, LockProviderToUse.class),
            job.getDeclaringClass().getPackage().getAnnotation(LockProviderToUse.class))
        .filter(choice -> several && choice != null)
        .map(LockProviderToUse::value)
        .findFirst()
        .orElseGet(() -> beans.resolveNamedBean(LockProvider.class).getBeanName());
  }

  /**
   * Reports whether a bean depends on Highwater's provider or template. A wrapper such as {@code
   * KeepAliveLockProvider} hides its delegate, but not the beans that were injected into it.
   */
  private boolean wrapsOurs(String name) {
    return Stream.of(beans.getDependenciesForBean(name))
        .filter(beans::containsBean)
        .anyMatch(used ->
            beans.isTypeMatch(used, LeaseTemplate.class)
                || beans.isTypeMatch(used, HighwaterLockProvider.class));
  }
}
