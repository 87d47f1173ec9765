"""A guarded bill with lines and a journal, as tables and as the models of each ORM."""

import json
import subprocess
import uuid
from contextlib import ExitStack, closing

import django
import sqlalchemy
from django.db import models
from sqlalchemy import JSON, Column, Float, ForeignKey, Integer, Numeric, String
from sqlalchemy.orm import contains_eager, declarative_base, relationship

import highwater.testing
from counters import dbapi, run
from test_fenced import CONNECT, MYSQL, POSTGRES

django.setup()
client = highwater.testing.Client()
Base = declarative_base()

for database, target, function in [
    ("postgresql", POSTGRES, "LANGUAGE sql AS $$ INSERT INTO journal VALUES (b, t) RETURNING 1 $$"),
    ("mysql", f"mysql://root@/shop?socket={MYSQL}", "BEGIN INSERT INTO journal VALUES (b, t); RETURN 1; END"),
]:
    for table in (
        "bills (id varchar(64) PRIMARY KEY, amount int, version int, tags json)",
        "bill_lines (bill varchar(64), number int, state varchar(64), PRIMARY KEY (bill, number))",
        "journal (bill varchar(64), entry varchar(64), PRIMARY KEY (bill, entry))",
        "profiles (id varchar(64) PRIMARY KEY, visits int, settings json, rate numeric(10, 2), ratio float4)",
    ):
        run(database, f"CREATE TABLE IF NOT EXISTS {table}")
    run(database, f"CREATE OR REPLACE FUNCTION add_entry(b text, t text) RETURNS int {function}")
    guard = "--table", "bills", "--resource", "'bills/' || id"
    subprocess.run(["highwater", "fence", "install", target, *guard], check=True, capture_output=True)


class Line(Base):
    __tablename__ = "bill_lines"
    bill = Column(ForeignKey("bills.id"), primary_key=True)
    number = Column(Integer, primary_key=True)
    state = Column(String)


class Bill(Base):
    __tablename__ = "bills"
    id = Column(String, primary_key=True)
    amount = Column(Integer)
    version = Column(Integer)
    tags = Column(JSON)
    lines = relationship(Line, order_by=Line.number)


class EagerBill(Base):
    __table__ = Bill.__table__
    lines = relationship(Line, order_by=Line.number, lazy="selectin", overlaps="lines")


class Profile(Base):
    """Its table has no guard, and stores numbers with less precision than they are given."""

    __tablename__ = "profiles"
    id = Column(String, primary_key=True)
    visits = Column(Integer)
    settings = Column(JSON)
    rate = Column(Numeric(10, 2))
    ratio = Column(Float)


class Entry(Base):
    __tablename__ = "journal"
    bill = Column(String, primary_key=True)
    entry = Column(String, primary_key=True)


class DjangoBill(models.Model):
    id = models.CharField(primary_key=True, max_length=64)
    amount = models.IntegerField()

    class Meta:
        app_label = "tests"
        db_table = "bills"


def with_open_lines(session, name):
    query = sqlalchemy.select(Bill).join(Bill.lines).where(Bill.id == name, Line.state == "open").order_by(Line.number)
    return session.scalars(query.options(contains_eager(Bill.lines))).unique().one_or_none()


class Books(ExitStack):
    """Creates bills, changes them as another holder, and shows what is committed."""

    def __init__(self, database):
        super().__init__()
        self.holder = dbapi(self, database, connect=CONNECT[database])

    def rival(self, name, *statements):
        with self.holder.fenced(client.take_over(f"bills/{name}")):
            for statement in statements:
                self.holder.query(statement.replace("?", f"'{name}'"))
        client.revoke(f"bills/{name}")

    def new(self):
        name = uuid.uuid4().hex
        self.rival(
            name, "INSERT INTO bills VALUES (?, 100, 1, '[]')",
            "INSERT INTO bill_lines VALUES (?, 1, 'open'), (?, 2, 'void')",
            "INSERT INTO profiles VALUES (?, 0, '{}', 1, 1)",
        )
        return name

    def add_five(self, name):
        self.rival(name, "UPDATE bills SET amount = amount + 5, version = version + 1 WHERE id = ?")

    def retag(self, name):
        self.rival(name, "UPDATE bills SET tags = '[5]' WHERE id = ?")

    def add_line(self, name):
        self.rival(name, "INSERT INTO bill_lines VALUES (?, 20, 'open')")

    def remove_line(self, name):
        self.rival(name, "DELETE FROM bill_lines WHERE bill = ? AND number = 2")

    def reopen_line(self, name):
        self.rival(name, "UPDATE bill_lines SET state = 'open' WHERE bill = ? AND number = 2")

    def visit(self, name):
        """Change the profile as another request would, without a lease."""
        self.holder.query(f"""UPDATE profiles SET visits = visits + 1, settings = '{{"a": 1}}' WHERE id = '{name}'""")
        self.holder.seal.commit()

    def _column(self, sql, name):
        with closing(self.holder.seal.cursor()) as cursor:
            cursor.execute(sql, (name,))
            values = [value for value, in cursor.fetchall()]
        self.holder.seal.rollback()
        return values

    def amount(self, name):
        return self._column("SELECT amount FROM bills WHERE id = %s", name)[0]

    def tags(self, name):
        return self._column("SELECT concat(tags) FROM bills WHERE id = %s", name)[0]

    def settings(self, name):
        return json.loads(self._column("SELECT concat(settings) FROM profiles WHERE id = %s", name)[0])

    def lines(self, name):
        return self._column("SELECT state FROM bill_lines WHERE bill = %s ORDER BY number", name)

    def journal(self, name):
        return self._column("SELECT entry FROM journal WHERE bill = %s ORDER BY entry", name)
