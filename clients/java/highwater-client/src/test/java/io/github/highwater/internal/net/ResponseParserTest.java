package io.github.highwater.internal.net;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Random;
import java.util.zip.GZIPOutputStream;
import org.junit.jupiter.api.Test;

class ResponseParserTest {
  private static final String OK = "HTTP/1.1 200 OK\r\n";
  private static final List<String> DELIMITED =
      List.of(
          OK + "Content-Length: 5\r\n\r\nhello",
          "HTTP/1.1 103 Hints\r\nContent-Length: 9\r\n\r\nHTTP/1.1 200\ncontent-length:5 \n\nhello",
          OK + "Transfer-Encoding: Chunked\r\n\r\n2;a=b\r\nhe\r\n03\r\nllo\r\n0\r\nA: b\r\n\r\n");

  @Test
  void piecesOfAnySizeGiveTheSameResponse() throws IOException {
    for (String text : DELIMITED) {
      for (int size = 1; size <= text.length(); size++) {
        ResponseParser parser = parse(text, size);
        assertEquals("hello", parser.response().body());
        assertTrue(parser.reusable());
      }
    }
  }

  @Test
  void truncatedResponseIsNeverComplete() throws IOException {
    for (String text : DELIMITED) {
      for (int end = 0; end < text.length(); end++) {
        assertNull(parse(text.substring(0, end), 7).response());
      }
    }
  }

  @Test
  void connectionThatWillCloseIsNotReused() throws IOException {
    for (String head :
        List.of(
            OK,
            OK + "Connection: Close\r\nContent-Length: 5\r\n",
            "HTTP/1.0 200 OK\r\nContent-Length: 5\r\n")) {
      ResponseParser parser = parse(head + "\r\nhello", 3);
      assertEquals("hello", parser.response().body());
      assertFalse(parser.reusable());
    }
  }

  @Test
  void invalidOrHugeResponseIsRejected() throws IOException {
    var compressed = new ByteArrayOutputStream();
    try (var gzip = new GZIPOutputStream(compressed)) {
      gzip.write(new byte[5 << 20]);
    }
    for (String rest :
        List.of(
            "Content-Length: -1\r\n\r\n",
            "Content-Length: 4294967297\r\n\r\n",
            "Content-Length: 1\r\nContent-Length: 2\r\n\r\n",
            "x".repeat(5 << 20),
            "Content-Encoding: gzip\r\n\r\n" + compressed.toString(ISO_8859_1))) {
      assertThrows(ProtocolException.class, () -> parse(OK + rest, 65_536));
    }
  }

  @Test
  void fuzzedResponseHasOneResultHoweverItIsSplit() {
    Random random = new Random(1);
    String alphabet = "\r\n:; -019afH\0\377";
    for (int i = 0; i < 20_000; i++) {
      var text = new StringBuilder(DELIMITED.get(i % DELIMITED.size()));
      for (int edits = random.nextInt(3); edits >= 0; edits--) {
        int at = random.nextInt(text.length());
        text.replace(
            at,
            at + random.nextInt(3),
            String.valueOf(alphabet.charAt(random.nextInt(alphabet.length()))));
      }
      assertEquals(outcome(text.toString(), 1000), outcome(text.toString(), 1 + random.nextInt(9)));
    }
  }

  private static Object outcome(String text, int size) {
    try {
      return parse(text, size).response();
    } catch (IOException e) {
      return e.getMessage();
    }
  }

  private static ResponseParser parse(String text, int size) throws IOException {
    byte[] bytes = text.getBytes(ISO_8859_1);
    ResponseParser parser = new ResponseParser();
    for (int at = 0; at < bytes.length; at += size) {
      parser.feed(ByteBuffer.wrap(bytes, at, Math.min(size, bytes.length - at)));
    }
    parser.endOfStream();
    return parser;
  }
}
