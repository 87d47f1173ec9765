package io.github.highwater.spring;

import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.AopConfigException;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.cglib.proxy.Factory;
import org.springframework.util.ClassUtils;

/** Makes Spring AOP proxies, whose targets Spring's own tools know how to find. */
final class Proxies {
  private static final Set<String> UNWRAPPING = Set.of("unwrap", "getWrappedObject");

  private Proxies() {}

  /**
   * Returns a proxy that can replace the target, because it has the target's class and interfaces.
   * Returns nothing if the class cannot be subclassed.
   */
  static Optional<Object> standIn(Object target, MethodInterceptor advice, Class<?>... added) {
    boolean hasOnlyInterfaces = Proxy.isProxyClass(target.getClass());
    if (!hasOnlyInterfaces && !canSubclass(ClassUtils.getUserClass(target))) {
      return Optional.empty();
    }
    var factory = hasOnlyInterfaces ? new ProxyFactory(target) : new ProxyFactory();
    Stream.of(added).forEach(factory::addInterface);
    factory.setTarget(target);
    factory.setProxyTargetClass(!hasOnlyInterfaces);
    factory.addAdvice(advice);
    try {
      Object proxy = factory.getProxy(target.getClass().getClassLoader());
      if (proxy instanceof Factory subclass) {
        letUnwrap(subclass, target);
      }
      return Optional.of(proxy);
    } catch (AopConfigException | IllegalArgumentException invisibleClass) {
      return Optional.empty();
    }
  }

  /**
   * Reports whether a subclass proxy would work. A public final method would run on the proxy's
   * empty fields. Final methods that are not public are harmless, because only the target calls
   * them.
   */
  private static boolean canSubclass(Class<?> type) {
    return !Modifier.isFinal(type.getModifiers())
        && !type.isSealed()
        && Stream.of(type.getMethods())
            .filter(method -> method.getDeclaringClass() != Object.class)
            .map(method -> method.getModifiers())
            .noneMatch(modifiers -> Modifier.isFinal(modifiers) && !Modifier.isStatic(modifiers));
  }

  /**
   * Makes a proxy's methods such as {@code unwrap} return the target. By default, when a method
   * returns the target itself, Spring returns the proxy instead.
   */
  @SuppressWarnings("ReferenceEquality")
  private static void letUnwrap(Factory proxy, Object target) {
    var advised = (org.springframework.cglib.proxy.MethodInterceptor) proxy.getCallback(0);
    proxy.setCallback(
        0,
        (org.springframework.cglib.proxy.MethodInterceptor)
            (self, method, arguments, original) -> {
              Object result = advised.intercept(self, method, arguments, original);
              return result == self && UNWRAPPING.contains(method.getName()) ? target : result;
            });
  }

  /** Returns a proxy with only the given interfaces. */
  static Object implementing(Object target, MethodInterceptor advice, Class<?>... interfaces) {
    var factory = new ProxyFactory(interfaces);
    factory.setTarget(target);
    factory.addAdvice(advice);
    return factory.getProxy(Proxies.class.getClassLoader());
  }

  /** Returns the object behind Spring's proxies, whose own fields are empty. */
  @SuppressWarnings("unchecked")
  static <T> T target(T bean) {
    Object target = AopProxyUtils.getSingletonTarget(bean);
    return target == null ? bean : target((T) target);
  }
}
