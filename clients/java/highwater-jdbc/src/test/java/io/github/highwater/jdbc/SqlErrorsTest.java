package io.github.highwater.jdbc;

import static org.assertj.core.api.Assertions.assertThat;

import java.sql.SQLException;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class SqlErrorsTest {
  @ParameterizedTest
  @CsvSource({
    "23505, 0, true",
    "40001, 1213, true",
    "HY000, 3819, true",
    "TF002, 30402, true",
    "08006, 0, false",
    "57P01, 0, false",
    "70100, 1927, false",
    "HY000, 1180, false",
    "S1000, 0, false",
    ", 0, false"
  })
  void onlyAServersRejectionProvesThatACommitFailed(String state, int number, boolean rejected) {
    assertThat(SqlErrors.rejectsCommit(new SQLException("failed", state, number)))
        .isEqualTo(rejected);
  }
}
