"""The writer of the read-write lock in docs/develop/pools.md, under a guard. python_test.go provides the database."""

import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg

import highwater
from events import eventually
from pages import run_blocks
from test_fenced import POSTGRES

client = highwater.Client(timeout=60)
recipes = run_blocks("recipes.md", "def hold_all(", client=client)
write_catalog = run_blocks("../../docs/develop/pools.md", "def write_catalog(", **recipes)["write_catalog"]
INSERT = "INSERT INTO catalog VALUES (1)"


class ReadersAndAWriter(unittest.TestCase):
    def connect(self):
        return self.enterContext(closing(psycopg.connect(POSTGRES, autocommit=True)))

    def test_the_writer_excludes_readers_and_a_readers_seal_fences_it(self):
        reading, writing = self.connect(), self.connect()
        reading.execute("CREATE TABLE catalog (n int)")
        install = ["highwater", "fence", "install", POSTGRES, "--table", "catalog", "--resource", "'catalog/writer'"]
        subprocess.run(install, check=True, capture_output=True)
        tokens = {}

        def write(cursor):
            tokens.update({name: client.get(name).token for name in ("catalog/0", "catalog/writer")})
            self.assertRaises(highwater.LeaseHeld, client.hold("catalog", limit=8).__enter__)
            cursor.execute(INSERT)

        with ThreadPoolExecutor() as pool:
            with client.hold("catalog/1", seal=reading) as reader:
                writer = pool.submit(write_catalog, writing, write)
                eventually("the writer to take the first slot", lambda: client.get("catalog/0"))
                with self.assertRaisesRegex(psycopg.Error, "unclaimed"), highwater.dbapi.fenced(reading, reader):
                    reading.execute(INSERT)
                self.assertFalse(tokens, "the writer started while a reader had a slot")
            writer.result()

        # This is the transaction of a writer that has stalled, and does not know that its leases have ended.
        late = "".join(f"SELECT fence.enter('{name}', {token}); " for name, token in tokens.items()) + INSERT
        writing.execute(late)
        with client.hold("catalog", limit=8, seal=reading), self.assertRaisesRegex(psycopg.Error, "fence stale"):
            writing.execute(late)
        self.assertEqual(reading.execute("SELECT count(*) FROM catalog").fetchone(), (2,))
