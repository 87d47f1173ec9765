package io.github.highwater.shedlock;

import java.lang.reflect.Method;
import java.util.stream.Stream;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Refuses at startup a job whose transaction would begin before its lock, so that every run would
 * fail.
 */
final class AdviceOrderCheck implements BeanPostProcessor {
  @Override
  public Object postProcessAfterInitialization(Object bean, String name) {
    if (bean instanceof Advised proxy
        && Stream.of(proxy.getAdvisors()).anyMatch(AdviceOrderCheck::locks)) {
      Class<?> type = AopUtils.getTargetClass(bean);
      for (Method method : ReflectionUtils.getUniqueDeclaredMethods(type)) {
        check(proxy, type, method);
      }
    }
    return bean;
  }

  private static void check(Advised proxy, Class<?> type, Method method) {
    boolean inTransaction = false;
    for (Advisor advisor : proxy.getAdvisors()) {
      if (advisor.getAdvice() instanceof TransactionInterceptor transactions) {
        var source = transactions.getTransactionAttributeSource();
        inTransaction |= source != null && begins(source.getTransactionAttribute(method, type));
      } else if (inTransaction
          && locks(advisor)
          && advisor instanceof PointcutAdvisor lock
          && lock.getPointcut().getMethodMatcher().matches(method, type)) {
        throw new IllegalStateException(
            ClassUtils.getQualifiedMethodName(method)
                + " would begin its transaction before it has its lock; give @EnableSchedulerLock a lower order than @EnableTransactionManagement");
      }
    }
  }

  private static boolean begins(TransactionDefinition definition) {
    return definition != null
        && switch (definition.getPropagationBehavior()) {
          case TransactionDefinition.PROPAGATION_REQUIRED,
              TransactionDefinition.PROPAGATION_REQUIRES_NEW,
              TransactionDefinition.PROPAGATION_NESTED ->
              true;
          default -> false;
        };
  }

  /** Recognizes ShedLock's advisors by their package, because their classes are not public. */
  private static boolean locks(Advisor advisor) {
    return advisor.getClass().getName().startsWith("net.javacrumbs.shedlock.");
  }
}
