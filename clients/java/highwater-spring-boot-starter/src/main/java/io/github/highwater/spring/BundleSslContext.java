package io.github.highwater.spring;

import java.security.KeyManagementException;
import java.security.SecureRandom;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLContextSpi;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLServerSocketFactory;
import javax.net.ssl.SSLSessionContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslOptions;

/**
 * A context that follows the updates of an SSL bundle. The bundle's own context would neither be
 * reloaded, nor apply the bundle's protocols and ciphers.
 */
final class BundleSslContext extends SSLContextSpi {
  private record Current(SSLContext context, SslOptions options) {}

  private volatile Current current;

  private BundleSslContext(SslBundle bundle) {
    load(bundle);
  }

  static SSLContext of(SslBundles bundles, String name) {
    var spi = new BundleSslContext(bundles.getBundle(name));
    bundles.addBundleUpdateHandler(name, spi::load);
    SSLContext first = spi.current.context();
    return new SSLContext(spi, first.getProvider(), first.getProtocol()) {};
  }

  private void load(SslBundle bundle) {
    current = new Current(bundle.createSslContext(), bundle.getOptions());
  }

  @Override
  protected SSLEngine engineCreateSSLEngine(String host, int port) {
    Current bundle = current;
    SSLEngine engine = bundle.context().createSSLEngine(host, port);
    if (bundle.options().getEnabledProtocols() != null) {
      engine.setEnabledProtocols(bundle.options().getEnabledProtocols());
    }
    if (bundle.options().getCiphers() != null) {
      engine.setEnabledCipherSuites(bundle.options().getCiphers());
    }
    return engine;
  }

  @Override
  protected SSLEngine engineCreateSSLEngine() {
    return engineCreateSSLEngine(null, -1);
  }

  @Override
  protected void engineInit(KeyManager[] keys, TrustManager[] trust, SecureRandom random)
      throws KeyManagementException {
    throw new KeyManagementException("the context of an SSL bundle is already initialized");
  }

  @Override
  protected SSLSocketFactory engineGetSocketFactory() {
    return current.context().getSocketFactory();
  }

  @Override
  protected SSLServerSocketFactory engineGetServerSocketFactory() {
    return current.context().getServerSocketFactory();
  }

  @Override
  protected SSLSessionContext engineGetServerSessionContext() {
    return current.context().getServerSessionContext();
  }

  @Override
  protected SSLSessionContext engineGetClientSessionContext() {
    return current.context().getClientSessionContext();
  }
}
