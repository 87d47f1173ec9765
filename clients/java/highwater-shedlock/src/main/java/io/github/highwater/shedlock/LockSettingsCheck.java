package io.github.highwater.shedlock;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.util.Optional;
import java.util.Set;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.spring.ExtendedLockConfigurationExtractor;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.scheduling.annotation.SchedulingConfigurer;
import org.springframework.scheduling.config.ScheduledTaskHolder;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils.MethodFilter;

/**
 * Logs at startup each job that will run without a lease, or whose lock settings other providers
 * accept but the cluster does not. Otherwise the problem would show only when the job is due,
 * perhaps days later. The rest of the application still starts.
 */
final class LockSettingsCheck implements SmartInitializingSingleton {
  private static final Logger LOG = System.getLogger(HighwaterLockProvider.class.getName());
  private static final MethodFilter JOBS =
      method -> AnnotatedElementUtils.hasAnnotation(method, SchedulerLock.class);

  private final ConfigurableListableBeanFactory beans;

  LockSettingsCheck(ConfigurableListableBeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public void afterSingletonsInstantiated() {
    var extractor = beans.getBeanProvider(ExtendedLockConfigurationExtractor.class).getIfUnique();
    if (extractor == null && !schedulesTasks()) {
      return; // no job will run, as when a profile leaves out both scheduling and locking
    }
    var providers = new LockProviders(beans);
    for (String name : beans.getBeanNamesForType(Object.class, true, false)) {
      for (Method job : jobsOf(name)) {
        if (extractor == null) {
          warn(job, "@EnableSchedulerLock is missing; add it to a configuration class");
          continue;
        }
        providers
            .foreignProviderOf(AutoProxyUtils.determineTargetClass(beans, name), job)
            .ifPresentOrElse(
                provider ->
                    warn(
                        job,
                        "its LockProvider is "
                            + provider
                            + "; remove that bean, or exclude the auto-configuration that defines it"),
                () -> check(extractor, job));
      }
    }
  }

  /**
   * Reports whether the application schedules tasks. A {@link SchedulingConfigurer} bean is assumed
   * to schedule some, because it adds its tasks only after this method has run.
   */
  private boolean schedulesTasks() {
    boolean configured =
        beans.getBeanNamesForType(SchedulingConfigurer.class, true, false).length > 0;
    return beans.getBeansOfType(ScheduledTaskHolder.class, false, false).values().stream()
        .anyMatch(scheduler -> configured || !scheduler.getScheduledTasks().isEmpty());
  }

  private static void warn(Method job, String reasonAndRemedy) {
    LOG.log(
        Level.WARNING,
        ClassUtils.getQualifiedMethodName(job)
            + " will run without a Highwater lease, so its writes are not fenced: "
            + reasonAndRemedy);
  }

  private Set<Method> jobsOf(String bean) {
    try {
      Class<?> type = AutoProxyUtils.determineTargetClass(beans, bean);
      return type != null && AnnotationUtils.isCandidateClass(type, SchedulerLock.class)
          ? MethodIntrospector.selectMethods(type, JOBS)
          : Set.of();
    } catch (RuntimeException | LinkageError missingClass) {
      // Skip a bean that cannot be inspected: a library's can name classes that are not installed.
      return Set.of();
    }
  }

  private static void check(ExtendedLockConfigurationExtractor extractor, Method job) {
    // The lock's name cannot be checked if it is an expression that may use the job's arguments.
    boolean nameIsKnown =
        job.getParameterCount() == 0
            || !AnnotatedElementUtils.findMergedAnnotation(job, SchedulerLock.class)
                .name()
                .contains("#{");
    try {
      Optional<LockConfiguration> lock = extractor.getLockConfiguration(null, job, new Object[0]);
      lock.ifPresent(HighwaterLockProvider::checkMinimumHold);
      lock.filter(_ -> nameIsKnown).ifPresent(HighwaterLockProvider::checkName);
    } catch (RuntimeException e) {
      if (nameIsKnown || e instanceof IllegalArgumentException) {
        LOG.log(
            Level.ERROR,
            "every run of "
                + ClassUtils.getQualifiedMethodName(job)
                + " will fail: "
                + e.getMessage());
      }
    }
  }
}
