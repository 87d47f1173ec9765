package io.github.highwater.shedlock;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.ByteArrayOutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Lives in this module because it depends on all the others. */
class ManualTest {
  private static final String IMPORTS =
      """
      import static org.junit.jupiter.api.Assertions.*;
      import io.github.highwater.*;
      import io.github.highwater.jdbc.*;
      import io.github.highwater.spring.*;
      import io.github.highwater.testing.*;
      import java.time.Duration;
      import net.javacrumbs.shedlock.spring.annotation.*;
      import org.springframework.context.annotation.*;
      import org.springframework.jdbc.core.*;
      import org.springframework.scheduling.annotation.*;
      import org.springframework.stereotype.*;
      import org.springframework.transaction.annotation.*;
      """;
  private static final String STATEMENTS =
      """
      class Example%d {
        Client client; javax.sql.DataSource dataSource; LeaseTemplate leases; Invoices invoices; String id;
        void run() { %s }
      }
      """;

  @Test
  void examplesCompile(@TempDir Path directory) throws Exception {
    String page = Files.readString(Path.of("../../../docs/java-client.md"));
    var blocks = Pattern.compile("(?s)```java\\R(.*?)```").matcher(page).results().toList();
    assertThat(blocks).isNotEmpty();
    var source = new StringBuilder(IMPORTS);
    for (var block : blocks) {
      String code = block.group(1);
      source.append(code.startsWith("@") ? code : STATEMENTS.formatted(block.start(), code));
    }
    Path file = Files.writeString(directory.resolve("Examples.java"), source);
    var errors = new ByteArrayOutputStream();
    int status =
        ToolProvider.getSystemJavaCompiler().run(null, null, errors, "-proc:none", file.toString());
    assertThat(status).as(errors.toString(StandardCharsets.UTF_8)).isZero();
  }
}
