"""The helpers recognize the statements with which MariaDB and MySQL commit."""

import random
import unittest

from highwater._sql.statements import commits_on_mysql


class Statements(unittest.TestCase):
    def test_ddl_commits_unless_its_table_is_temporary(self):
        for sql in "/* a */ Truncate t", b"-- a\nDROP TABLE t", "CREATE OR REPLACE TABLE t (n int)":
            self.assertTrue(commits_on_mysql(sql), sql)
        for sql in "SELECT 'drop'", "CREATE OR REPLACE TEMPORARY TABLE t (n int)", "/* commit */ DO 0", "":
            self.assertFalse(commits_on_mysql(sql), sql)

    def test_any_comment_hides_no_verb(self):
        rng = random.Random(1)
        pieces = [b"SELECT ", b"'", b'"', b"/* ", b"--", b"\n", b"(", b"\\", b"\xff", b"\0", b";", b" drop "]
        for _ in range(2000):
            comment = b"/* " + b"".join(rng.choices(pieces, k=rng.randint(0, 8))) + b" */"
            self.assertTrue(commits_on_mysql(bytearray(comment + b"COMMIT")), comment)
            self.assertFalse(commits_on_mysql(bytearray(comment + b"DO 0")), comment)
