package io.github.highwater.jdbc;

import static org.assertj.core.api.Assertions.assertThat;

import java.sql.SQLException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvFileSource;

class SqlErrorsTest {
  @ParameterizedTest
  @CsvFileSource(files = "../../testdata/commit-errors.csv")
  void commitErrorsMatchTheSharedTable(
      String source, String state, int number, String outcome, String severity) {
    String message =
        severity == null ? "failed" : severity + ": failed"; // as PostgreSQL's driver has it
    assertThat(SqlErrors.rejectsCommit(new SQLException(message, state, number)))
        .as("rejectsCommit of %s, %d from %s", state, number, source)
        .isEqualTo(outcome.equals("rollback"));
  }

  @Test
  void translatedPanicIsNoRefusal() {
    var panic = new SQLException("PANIK: Keine Berechtigung", "42501");
    panic.setNextException(new SQLException("An I/O error occurred", "08006"));
    assertThat(SqlErrors.rejectsCommit(panic)).as("rejectsCommit of a panic in German").isFalse();
  }
}
