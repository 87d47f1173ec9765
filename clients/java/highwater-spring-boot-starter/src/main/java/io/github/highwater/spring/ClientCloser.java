package io.github.highwater.spring;

import io.github.highwater.Client;
import io.github.highwater.Lease;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.locks.LockSupport;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanDefinition;

/**
 * Closes the {@link Client} beans after all work under their leases has ended.
 *
 * <p>Spring destroys beans in the reverse order of their creation, unless one bean depends on
 * another. An executor that waits for its jobs does not depend on the client, which could therefore
 * close first and let a job's lease expire. A factory post-processor is created before all ordinary
 * beans, so this post-processor takes over the clients' destruction.
 */
final class ClientCloser implements BeanFactoryPostProcessor, DisposableBean {
  private static final Duration POLL = Duration.ofMillis(100);

  private final List<Client> clients = new CopyOnWriteArrayList<>();
  private final Map<Object, Lease> inUse = new ConcurrentHashMap<>();

  @Override
  public void postProcessBeanFactory(ConfigurableListableBeanFactory beans) {
    Set<String> names = new HashSet<>();
    for (String name : beans.getBeanNamesForType(Client.class, false, false)) {
      if (beans.containsBeanDefinition(name) && isClosedBySpring(beans.getBeanDefinition(name))) {
        beans.getBeanDefinition(name).setDestroyMethodName("");
        names.add(name);
      }
    }
    beans.addBeanPostProcessor(
        new BeanPostProcessor() {
          @Override
          public Object postProcessAfterInitialization(Object bean, String name) {
            if (bean instanceof Client client && names.contains(name)) {
              clients.add(client);
            }
            return bean;
          }
        });
  }

  private static boolean isClosedBySpring(BeanDefinition definition) {
    String method = definition.getDestroyMethodName();
    return method == null
        || method.equals(AbstractBeanDefinition.INFER_METHOD)
        || method.equals("close");
  }

  /** Keeps the clients open until the lease has ended, or the returned action has run. */
  Runnable keepOpenFor(Lease lease) {
    Object use = new Object();
    inUse.put(use, lease);
    return () -> inUse.remove(use);
  }

  /** Keeps the clients open until the lease has ended. */
  void keepOpenUntilReleased(Lease lease) {
    // Forget the leases that have ended, because a release does not notify this class.
    inUse.values().removeIf(each -> !each.isHeld());
    inUse.put(new Object(), lease);
  }

  private boolean isBusy() {
    return inUse.values().stream().anyMatch(Lease::isHeld);
  }

  /**
   * Closes the clients, now or once their leases have ended. Work that the application did not wait
   * for keeps its lease, but does not delay the exit.
   */
  @Override
  public void destroy() {
    if (!isBusy()) {
      clients.forEach(Client::close);
      return;
    }
    Thread closer = new Thread(this::closeWhenIdle, "highwater-shutdown");
    closer.setDaemon(true);
    closer.start();
  }

  private void closeWhenIdle() {
    while (isBusy()) {
      LockSupport.parkNanos(POLL.toNanos());
    }
    clients.forEach(Client::close);
  }
}
