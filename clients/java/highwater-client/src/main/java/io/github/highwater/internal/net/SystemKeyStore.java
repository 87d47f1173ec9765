package io.github.highwater.internal.net;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;

/**
 * Loads the key store that the {@code javax.net.ssl.keyStore} properties name. The JDK does so only
 * for its default context, whose trust store cannot be replaced.
 */
final class SystemKeyStore {
  private SystemKeyStore() {}

  /** Returns the key managers of the JVM's key store, or null if it has none. */
  static KeyManager[] keyManagers() {
    String file = property("", "");
    if (file.isEmpty()) {
      return null;
    }
    String type = property("Type", KeyStore.getDefaultType());
    String provider = property("Provider", "");
    String secret = property("Password", "");
    char[] password = secret.isEmpty() ? null : secret.toCharArray();
    try (InputStream in = file.equals("NONE") ? null : new FileInputStream(file)) {
      KeyStore store =
          provider.isEmpty() ? KeyStore.getInstance(type) : KeyStore.getInstance(type, provider);
      store.load(in, password);
      var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
      factory.init(store, type.equals("PKCS11") ? null : password);
      return factory.getKeyManagers();
    } catch (GeneralSecurityException | IOException e) {
      // Only warn: a program that needs no client certificate must start even if the key store,
      // which may be meant for other code, cannot be loaded.
      System.getLogger("io.github.highwater")
          .log(
              System.Logger.Level.WARNING,
              "cannot load javax.net.ssl.keyStore, so no client certificate is sent",
              e);
      return null;
    }
  }

  private static String property(String suffix, String fallback) {
    return System.getProperty("javax.net.ssl.keyStore" + suffix, fallback);
  }
}
