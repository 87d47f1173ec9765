package io.github.highwater.internal.net;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Decodes certificates and TLS keys. */
final class Pem {
  private static final Pattern BLOCK =
      Pattern.compile("-----BEGIN ([A-Z0-9 ]+)-----(?:([^-]*)-----END \\1-----)?");
  private static final int SEQUENCE = 0x30;
  private static final int OCTET_STRING = 0x04;

  private Pem() {}

  static List<Certificate> certificates(String pem) throws GeneralSecurityException {
    List<Certificate> all = new ArrayList<>();
    for (Matcher block = BLOCK.matcher(pem); block.find(); ) {
      if (block.group(1).equals("CERTIFICATE")) {
        var der = new ByteArrayInputStream(content(block));
        all.add(CertificateFactory.getInstance("X.509").generateCertificate(der));
      }
    }
    if (all.isEmpty()) {
      throw new GeneralSecurityException("no certificate found");
    }
    return all;
  }

  /** Returns the key that matches a public key. It may be in PKCS #8, PKCS #1 or SEC 1 form. */
  static PrivateKey privateKey(String pem, PublicKey match) throws GeneralSecurityException {
    for (Matcher block = BLOCK.matcher(pem); block.find(); ) {
      if (block.group(1).matches("(RSA |EC )?PRIVATE KEY")) {
        byte[] der =
            block.group(1).equals("PRIVATE KEY") ? content(block) : toPkcs8(content(block), match);
        PrivateKey key =
            KeyFactory.getInstance(match.getAlgorithm())
                .generatePrivate(new PKCS8EncodedKeySpec(der));
        requirePair(key, match);
        return key;
      }
    }
    throw new GeneralSecurityException("no unencrypted private key found");
  }

  private static byte[] content(Matcher block) throws GeneralSecurityException {
    if (block.group(2) == null) {
      throw new GeneralSecurityException("a PEM block is truncated or encrypted");
    }
    try {
      return Base64.getMimeDecoder().decode(block.group(2));
    } catch (IllegalArgumentException e) {
      throw new GeneralSecurityException("a PEM block is corrupt", e);
    }
  }

  /**
   * Converts a key to PKCS #8, the only form that the JDK reads. That form adds the algorithm
   * identifier, which is copied from the start of the public key.
   */
  private static byte[] toPkcs8(byte[] key, PublicKey match) {
    byte[] info = match.getEncoded();
    // Skip the DER tag and the length, in its short or long form.
    int start = 2 + (info[1] < 0 ? info[1] & 0x7f : 0);
    var fields = new ByteArrayOutputStream();
    fields.writeBytes(new byte[] {2, 1, 0}); // the DER integer 0, which is the version
    fields.write(info, start, 2 + info[start + 1]);
    fields.writeBytes(der(OCTET_STRING, key));
    return der(SEQUENCE, fields.toByteArray());
  }

  private static byte[] der(int tag, byte[] content) {
    var out = new ByteArrayOutputStream();
    out.write(tag);
    if (content.length > 0xff) {
      out.write(0x82);
      out.write(content.length >> 8);
    } else if (content.length > 0x7f) {
      out.write(0x81);
    }
    out.write(content.length);
    out.writeBytes(content);
    return out.toByteArray();
  }

  private static void requirePair(PrivateKey key, PublicKey match) throws GeneralSecurityException {
    Signature signature =
        Signature.getInstance(
            switch (key.getAlgorithm()) {
              case "RSA" -> "SHA256withRSA";
              case "EC" -> "SHA256withECDSA";
              default -> key.getAlgorithm();
            });
    signature.initSign(key);
    signature.update(match.getEncoded());
    byte[] signed = signature.sign();
    signature.initVerify(match);
    signature.update(match.getEncoded());
    if (!signature.verify(signed)) {
      throw new GeneralSecurityException("the TLS key does not match the certificate");
    }
  }
}
