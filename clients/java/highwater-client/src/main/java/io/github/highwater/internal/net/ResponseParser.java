package io.github.highwater.internal.net;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.ProtocolException;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.zip.GZIPInputStream;

/** Parses one HTTP/1 response from pieces of any size. */
final class ResponseParser {
  // The limit on a response's size. It is far above the response to the largest batch.
  private static final int MAX_BYTES = 4 << 20;
  private static final int MAX_HEADERS = 1000;
  private static final Pattern STATUS_LINE = Pattern.compile("(?s)HTTP/1\\.[01] [1-9]\\d\\d( .*)?");

  private enum State {
    STATUS,
    HEADERS,
    BODY,
    UNTIL_CLOSE,
    CHUNK_SIZE,
    CHUNK,
    CHUNK_END,
    TRAILERS
  }

  private final StringBuilder line = new StringBuilder();
  private final Map<String, String> headers = new HashMap<>();
  private final ByteArrayOutputStream body = new ByteArrayOutputStream();
  private State state = State.STATUS;
  private int status;
  private boolean persistent;
  private int total;
  private int remaining; // the bytes that are left of the body or chunk
  private Response response;

  /** Consumes bytes of a heap buffer, up to the end of the response. */
  void feed(ByteBuffer bytes) throws IOException {
    total += bytes.remaining();
    require(total <= MAX_BYTES, "size");
    while (response == null && bytes.hasRemaining()) {
      switch (state) {
        case BODY, CHUNK, UNTIL_CLOSE -> readContent(bytes);
        default -> readLine(bytes);
      }
    }
  }

  void endOfStream() throws IOException {
    if (response == null && state == State.UNTIL_CLOSE) {
      finish();
    }
  }

  /** Returns the response, or null while it is incomplete. */
  Response response() {
    return response;
  }

  /** Reports whether the connection can carry another request. */
  boolean reusable() {
    return persistent && state != State.UNTIL_CLOSE && !has("connection", "close");
  }

  private void readContent(ByteBuffer bytes) throws IOException {
    byte[] piece = new byte[Math.min(remaining, bytes.remaining())];
    bytes.get(piece);
    body.writeBytes(piece);
    remaining -= piece.length;
    if (remaining == 0 && state == State.CHUNK) {
      state = State.CHUNK_END;
    } else if (remaining == 0) {
      finish();
    }
  }

  private void readLine(ByteBuffer bytes) throws IOException {
    while (bytes.hasRemaining()) {
      char next = (char) (bytes.get() & 0xff);
      if (next == '\n') {
        parseLine(line.toString().trim());
        line.setLength(0);
        return;
      }
      line.append(next);
    }
  }

  private void parseLine(String text) throws IOException {
    if (state == State.STATUS) {
      require(STATUS_LINE.matcher(text).matches(), "status line");
      persistent = text.startsWith("HTTP/1.1");
      status = Integer.parseInt(text, 9, 12, 10);
      state = State.HEADERS;
    } else if (state == State.HEADERS && text.isEmpty()) {
      beginBody();
    } else if (state == State.HEADERS) {
      addHeader(text);
    } else if (state == State.CHUNK_SIZE) {
      remaining = length(text.split(";", 2)[0].trim(), 16);
      state = remaining > 0 ? State.CHUNK : State.TRAILERS;
    } else if (state == State.CHUNK_END) {
      require(text.isEmpty(), "chunk");
      state = State.CHUNK_SIZE;
    } else if (text.isEmpty()) { // the end of the trailers
      finish();
    }
  }

  private void addHeader(String text) throws ProtocolException {
    int colon = text.indexOf(':');
    require(colon > 0 && headers.size() < MAX_HEADERS, "header");
    String name = text.substring(0, colon).toLowerCase(Locale.ROOT);
    String value = text.substring(colon + 1).trim();
    String earlier = headers.put(name, value);
    require(earlier == null || earlier.equals(value) || !name.equals("content-length"), "length");
  }

  private void beginBody() throws IOException {
    if (status < 200) { // an interim response
      headers.clear();
      state = State.STATUS;
    } else if (status == 204 || status == 304) {
      finish();
    } else if (has("transfer-encoding", "chunked")) {
      state = State.CHUNK_SIZE;
    } else if (headers.containsKey("content-length")) {
      remaining = length(headers.get("content-length"), 10);
      state = State.BODY;
      if (remaining == 0) {
        finish();
      }
    } else {
      remaining = Integer.MAX_VALUE;
      state = State.UNTIL_CLOSE;
    }
  }

  private void finish() throws IOException {
    byte[] content = body.toByteArray();
    if (content.length > 0 && has("content-encoding", "gzip")) { // some proxies compress unasked
      try (var plain = new GZIPInputStream(new ByteArrayInputStream(content))) {
        content = plain.readNBytes(MAX_BYTES);
        require(plain.read() < 0, "size");
      }
    }
    response = new Response(status, headers, new String(content, UTF_8));
  }

  private boolean has(String header, String word) {
    return headers.getOrDefault(header, "").toLowerCase(Locale.ROOT).contains(word);
  }

  private static int length(String text, int radix) throws ProtocolException {
    int length = 0;
    require(!text.isEmpty(), "length");
    for (int i = 0; i < text.length(); i++) {
      int digit = Character.digit(text.charAt(i), radix);
      length = length * radix + digit;
      require(digit >= 0 && length <= MAX_BYTES, "length");
    }
    return length;
  }

  private static void require(boolean valid, String part) throws ProtocolException {
    if (!valid) {
      throw new ProtocolException("the HTTP response has an invalid " + part);
    }
  }
}
