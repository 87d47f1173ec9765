package io.github.highwater.spring;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class SqlKindTest {
  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      textBlock =
          """
          WRITE   | Update t SET a = 1
          WRITE   | /* select */ insert into t values (1)
          WRITE   | WITH old AS (DELETE FROM t RETURNING *) SELECT * FROM old
          CALL    | {? = call settle(?)}
          CLAIM   | SELECT fence.enter(?, ?, ?)
          CLAIM   | CALL fence.take_over('a', 1, 'b')
          CONTROL | START TRANSACTION
          CONTROL | LOCK TABLES t WRITE
          COMMIT  | COMMIT
          TRUNCATE| truncate t
          DDL     | DROP TABLE temporary
          DDL     | RENAME TABLE a TO b
          OTHER   | CREATE OR REPLACE TEMPORARY TABLE t (a int)
          OTHER   | DROP /*!40005 TEMPORARY */ TABLE t
          OTHER   | LOCK TABLE t
          OTHER   | WITH a AS (SELECT updated FROM t) SELECT * FROM a
          OTHER   | (SELECT 'fence.enter' FROM t) FOR UPDATE
          OTHER   | VACUUM t
          OTHER   | /* update
          """)
  void statementIsJudgedByItsFirstWords(SqlKind kind, String sql) {
    assertThat(SqlKind.of(sql)).as("SqlKind.of(%s)", sql).isEqualTo(kind);
  }

  @Test
  void commentBeforeAnyTextDoesNotChangeItsKind() {
    List<String> parts =
        List.of(
            "/*",
            "*/",
            "--",
            "#",
            "\n",
            " ",
            "(",
            "update",
            "call",
            "lock",
            "with",
            "fence.enter",
            "é",
            "\ud83d");
    var random = new Random(1);
    for (int i = 0; i < 20_000; i++) {
      var sql = new StringBuilder();
      random.ints(random.nextInt(8), 0, parts.size()).forEach(n -> sql.append(parts.get(n)));
      assertThat(SqlKind.of("-- begin\n/* begin */" + sql))
          .as("%s", sql)
          .isEqualTo(SqlKind.of(sql.toString()));
    }
  }
}
