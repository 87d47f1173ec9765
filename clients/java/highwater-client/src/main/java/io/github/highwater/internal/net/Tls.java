package io.github.highwater.internal.net;

import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SNIServerName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/**
 * Creates TLS engines, from the application's context or else from the last valid CA bundle and the
 * last valid pair of certificate and TLS key.
 */
public final class Tls {
  private final PemSource ca;
  private final PemSource cert;
  private final PemSource key;
  private String trustPem;
  private String identityPem;
  private TrustManager[] trust; // null to trust the JVM's root certificates
  private KeyManager[] identity;
  // Replaced when the files change, so that no older session is resumed.
  private SSLContext context;

  /**
   * Reads the files, each of which may be null. Throws IllegalArgumentException if a file is
   * invalid.
   */
  public Tls(PemSource ca, PemSource cert, PemSource key) {
    if ((cert == null) != (key == null)) {
      throw new IllegalArgumentException("tlsCert and tlsKey must be set together");
    }
    this.ca = ca;
    this.cert = cert;
    this.key = key;
    loadTrust();
    loadIdentity();
    if (ca != null && cert == null) {
      identity = SystemKeyStore.keyManagers();
    }
  }

  /** Uses the application's context. */
  public Tls(SSLContext context) {
    this(null, null, null);
    this.context = context;
  }

  /** Reads the files again, and returns an engine that verifies the endpoint's name or address. */
  SSLEngine engine(Endpoint endpoint) throws SSLException {
    for (Runnable load : List.<Runnable>of(this::loadTrust, this::loadIdentity)) {
      try {
        load.run();
      } catch (IllegalArgumentException _) {
        // The file is unreadable or invalid, perhaps because it is being rotated. Keep using its
        // previous content.
      }
    }
    SSLEngine engine = context().createSSLEngine(endpoint.host(), endpoint.port());
    engine.setUseClientMode(true);
    SSLParameters parameters = engine.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm("HTTPS");
    parameters.setServerNames(serverNames(endpoint.host()));
    engine.setSSLParameters(parameters);
    return engine;
  }

  /**
   * Returns the name to send with SNI. By itself, the JDK sends no name that lacks a dot, such as
   * the name of a Kubernetes service.
   */
  private static List<SNIServerName> serverNames(String host) {
    if (host.contains(":") || host.matches("[\\d.]+")) {
      return List.of(); // SNI does not allow IP addresses
    }
    try {
      return List.of(new SNIHostName(host.replaceFirst("\\.$", "")));
    } catch (IllegalArgumentException notAHostName) {
      return List.of();
    }
  }

  private SSLContext context() throws SSLException {
    try {
      if (context == null && ca == null && cert == null) {
        return SSLContext.getDefault();
      }
      if (context == null) {
        SSLContext created = SSLContext.getInstance("TLS");
        created.init(identity, trust, null);
        context = created;
      }
      return context;
    } catch (GeneralSecurityException e) {
      throw new SSLException(e);
    }
  }

  private void loadTrust() {
    if (ca == null) {
      return;
    }
    String pem = read("tlsCa", ca);
    if (pem.equals(trustPem)) {
      return;
    }
    try {
      KeyStore store = emptyStore();
      for (Certificate root : Pem.certificates(pem)) {
        store.setCertificateEntry("ca" + store.size(), root);
      }
      var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      factory.init(store);
      trust = factory.getTrustManagers();
    } catch (GeneralSecurityException | IOException e) {
      throw new IllegalArgumentException(
          "tlsCa must be a PEM file of certificates: " + e.getMessage(), e);
    }
    trustPem = pem;
    context = null;
  }

  private void loadIdentity() {
    if (cert == null) {
      return;
    }
    String certPem = read("tlsCert", cert);
    String keyPem = read("tlsKey", key);
    if ((certPem + keyPem).equals(identityPem)) {
      return;
    }
    try {
      Certificate[] chain = Pem.certificates(certPem).toArray(Certificate[]::new);
      char[] noPassword = {};
      KeyStore store = emptyStore();
      store.setKeyEntry(
          "client", Pem.privateKey(keyPem, chain[0].getPublicKey()), noPassword, chain);
      var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      factory.init(store, noPassword);
      identity = factory.getKeyManagers();
    } catch (GeneralSecurityException | IOException e) {
      throw new IllegalArgumentException(
          "tlsCert and tlsKey must be matching, unencrypted PEM files: " + e.getMessage(), e);
    }
    identityPem = certPem + keyPem;
    context = null;
  }

  private static String read(String setting, PemSource source) {
    try {
      return source.read();
    } catch (IOException e) {
      throw new IllegalArgumentException(setting + " must name a PEM file: " + e.getMessage(), e);
    }
  }

  private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
    // Use JKS, because PKCS12 would spend time on deriving a key from a password.
    KeyStore store = KeyStore.getInstance("JKS");
    store.load(null, null);
    return store;
  }
}
