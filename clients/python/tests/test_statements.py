"""Only a statement that is surely a plain query leaves a transaction replaceable."""

import random
import unittest

from highwater._sql.history import History, can_repeat


def after(sql, database="mysql"):
    history = History(mysql=database == "mysql")
    history.add(sql)
    return history.summary()


class Statements(unittest.TestCase):
    def test_plain_queries(self):
        for sql in "/* a */ (Select 1 FROM t);", b"WITH a AS (SELECT 1) SELECT 2", "SELECT 'for update; x'", "SET @a=1":
            self.assertFalse(after(sql).has_work, sql)

    def test_work(self):
        for sql in [
            "SELECT 1 FOR\nUPDATE", "SELECT 1; DELETE FROM t", "WITH d AS (DELETE FROM t) SELECT 1", "SAVEPOINT a",
            "/*! INSERT INTO t */ SELECT 1", "SELECT '\\'' FROM t FOR UPDATE -- '", "DO f()", "",
        ]:
            self.assertTrue(after(sql).has_work, sql)
        self.assertTrue(after("SET LOCAL a.b = 1", "postgresql").has_work)

    def test_long_queries_are_not_kept_without_limit(self):
        history = History(mysql=True)
        for _ in range(100):
            history.add("SELECT 1 FROM t WHERE a IN (" + "1," * 500_000 + "1)")
        self.assertLess(sum(len(sql) for _, sql, _ in history.queries), 12_000_000)
        self.assertTrue(history.summary().has_work, "a query that is not kept may have locked rows")

    def test_a_query_with_effects_is_not_repeated(self):
        self.assertTrue(can_repeat("SELECT count(*) FROM t WHERE a IN (%(a)s)"))
        for sql in "SELECT nextval('s')", "UPDATE t SET a = 1 RETURNING a", "SELECT 1 FROM t FOR UPDATE SKIP LOCKED":
            self.assertFalse(can_repeat(sql), sql)

    def test_any_text_is_accepted_and_hides_no_final_call(self):
        rng = random.Random(1)
        pieces = [b"SELECT ", b"'", b'"', b"/*", b"*/", b"--", b"\n", b"(", b"\\", b"\xff", b"\0", b";", b" from "]
        for _ in range(2000):
            sql = b"SELECT " + b"".join(rng.choices(pieces, k=rng.randint(0, 8))) + b" `Add_Note` (1)"
            history = after(bytearray(sql))
            self.assertTrue(history.has_work or "add_note" in history.calls, sql)
