"""The steps of generated programs, in each library. A step returns what the application would see."""

import itertools
import uuid
from contextlib import closing, contextmanager, suppress

from django.db import connections, transaction
from sqlalchemy import create_engine, event, select, text
from sqlalchemy.exc import OperationalError
from sqlalchemy.orm import Session, defer, joinedload, lazyload, selectinload
from sqlalchemy.orm.attributes import flag_modified

import highwater
from bills import Bill, DjangoBill, EagerBill, Entry, Line, Profile, with_open_lines
from test_fenced import CONNECT, DIALECTS


class Application:
    READS = ["query"]
    WRITES = ["insert", "insert_returning", "call_function", "lock"]
    OTHERS = ["set_local", "show_local"]
    GUARDED = ["increment"]
    PENDING = []  # guarded changes that can be made before the block

    def __init__(self, target, database, name, other, variant):
        self.target, self.database, self.name, self.other, self.variant = target, database, name, other, variant
        self.elsewhere = target  # what a seal on another connection takes
        self.numbers, self.hooks = itertools.count(10), []

    def sql(self, statement):
        with closing(self.target.cursor()) as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None

    def query(self):
        return self.sql(f"SELECT amount FROM bills WHERE id = '{self.name}'")

    def load_others(self):
        """Read what bystanders write: an unguarded row, and the bill of another resource."""
        self.sql(f"SELECT visits + amount FROM profiles JOIN bills USING (id) WHERE id = '{self.other}'")

    def use_others(self):
        """The values depend on the bystanders, so they are not returned."""

    def assign(self):
        """Write values that the database stores differently."""
        self.sql(f"UPDATE profiles SET rate = 1.105, ratio = 1e0 / {next(self.numbers) * 7} WHERE id = '{self.name}'")

    def outage(self):
        """Take no lease: fail to begin on another connection while the database is down, and write once it is back."""
        def connect():
            if down:
                raise engine.dialect.dbapi.OperationalError("the database is down")
            return CONNECT[self.database]()

        down, engine = False, create_engine(DIALECTS[self.database], creator=connect)
        with engine.connect() as connection:
            connection.invalidate()
            down = True
            with suppress(OperationalError):
                connection.begin()
            down = False
            connection.execute(text(f"INSERT INTO journal VALUES ('{self.other}', '{next(self.numbers)}')"))
            connection.commit()
        engine.dispose()

    def lock(self):
        return self.sql(f"SELECT state FROM bill_lines WHERE bill = '{self.name}' AND number = 2 FOR UPDATE")

    def insert(self, suffix=""):
        return self.sql(f"INSERT INTO journal VALUES ('{self.name}', '{next(self.numbers)}') {suffix}")

    def insert_returning(self):
        return self.insert("RETURNING entry")

    def call_function(self):
        return self.sql(f"SELECT add_entry('{self.name}', '{next(self.numbers)}')")

    def set_local(self):
        return self.database == "postgresql" and self.sql("SELECT set_config('app.tenant', 'acme', true)")

    def show_local(self):
        return self.database == "postgresql" and self.sql("SELECT current_setting('app.tenant', true)") or None

    def increment(self):
        self.sql(f"UPDATE bills SET amount = {self.query() + 7} WHERE id = '{self.name}'")

    def prepare(self, is_explicit):
        if not is_explicit:
            self.target.commit()

    def claim(self, lease):
        verb = "SELECT" if self.database == "postgresql" else "CALL"
        self.sql(f"{verb} fence.enter('{lease.resource}', {lease.token}, '{lease.holder}')")

    @contextmanager
    def transaction(self):
        try:
            yield
        except BaseException:
            self.target.rollback()
            raise
        self.target.commit()

    def objects(self):
        return self.hooks

    def close(self):
        self.target.rollback()


class DBAPI(Application):
    def fenced(self, lease):
        return highwater.dbapi.fenced(self.target, lease)

    def outer(self):
        if hasattr(self.target, "pgconn"):
            return self.target.transaction()
        if self.database == "postgresql":
            return self.begun_with_sql()
        self.target.begin()
        return self.transaction()

    @contextmanager
    def begun_with_sql(self):
        self.target.autocommit = True
        self.sql("BEGIN")
        try:
            yield
            self.sql("COMMIT")
        finally:
            self.sql("ROLLBACK")
            self.target.autocommit = False

    @contextmanager
    def savepoint(self):
        name = f"s{uuid.uuid4().hex}"
        self.sql(f"SAVEPOINT {name}")
        try:
            yield
        except BaseException:
            self.sql(f"ROLLBACK TO SAVEPOINT {name}")
            raise


class Django(Application):
    READS = [*Application.READS, "load"]
    OTHERS = [*Application.OTHERS, "hook", "change_in_place"]
    bill = None

    def __init__(self, alias, *rest):
        super().__init__(connections[alias], *rest)
        self.elsewhere = alias

    def fenced(self, lease):
        return highwater.django.fenced(lease, using=self.database)

    def transaction(self):
        return transaction.atomic(self.database)

    outer = savepoint = transaction

    def load(self):
        self.bill = DjangoBill.objects.using(self.database).filter(amount__gt=0).get(pk=self.name)
        return self.bill.amount

    def change_in_place(self):
        if self.bill:
            self.bill.amount = 1

    def hook(self):
        transaction.on_commit(lambda: self.hooks.append(self.insert_returning()), self.database)

    def increment(self):
        self.load()
        self.bill.amount += 7
        self.bill.save()

    def objects(self):
        return self.hooks, self.bill and self.bill.amount


class SQLAlchemy(Application):
    READS = [*Application.READS, "load", "load_lazily", "load_eagerly", "load_joined_filter", "load_and_filter"]
    WRITES = [*Application.WRITES, "add", "add_line"]
    OTHERS = [*Application.OTHERS, "flush", "begin_hook", "commit_hook", "change_in_place"]
    GUARDED = ["increment", "bill_lines", "save_tags"]
    PENDING = ["increment", "retag"]
    bill = profile = None
    others = ()

    def __init__(self, engine, database, name, other, variant):
        super().__init__(Session(engine, expire_on_commit=variant), database, name, other, variant)
        self.elsewhere = engine

    def load_others(self):
        self.others = self.target.get(Profile, self.other), self.target.get(Bill, self.other)

    def use_others(self):
        self.used = self.others and (self.others[0].visits, self.others[0].settings, self.others[1].id)

    def assign(self):
        self.profile = self.profile or self.target.get(Profile, self.name)
        self.profile.rate, self.profile.ratio = next(self.numbers) + 0.105, 1 / (next(self.numbers) * 7)

    def retag(self):
        self.change_in_place()
        self.save_tags()

    def sql(self, statement):
        result = self.target.connection().execute(text(statement))
        return result.scalar() if result.returns_rows else None

    def fenced(self, lease):
        return highwater.sqlalchemy.fenced(self.target, lease)

    def outer(self):
        return self.target.begin()

    def prepare(self, is_explicit):
        self.target.flush()
        super().prepare(is_explicit)
        self.target.expire_all()

    def savepoint(self):
        return self.target.begin_nested()

    def load(self, *options):
        self.bill = self.target.scalars(select(Bill).where(Bill.id == self.name).options(*options)).one()
        return self.bill.amount

    def loaded(self):
        self.bill = self.bill or self.target.get(Bill, self.name)
        return self.bill

    def load_lazily(self):
        return [(line.number, line.state) for line in self.loaded().lines]

    def load_eagerly(self):
        self.load(selectinload(Bill.lines))

    def load_and_filter(self):
        self.load(selectinload(Bill.lines.and_(Line.state == "open")))

    def load_joined_filter(self):
        self.bill = with_open_lines(self.target, self.name) or self.bill

    def add(self):
        self.target.add(Entry(bill=self.name, entry=str(next(self.numbers))))

    def add_line(self):
        self.target.add(Line(bill=self.name, number=next(self.numbers), state="open"))

    def flush(self):
        self.target.flush()

    def begin_hook(self):
        if self.database == "postgresql":
            event.listen(self.target, "after_begin", lambda _s, _t, c: c.execute(text("SET LOCAL app.tenant = 'hook'")))

    def commit_hook(self):
        event.listen(self.target, "before_commit", lambda session: (self.hooks.append(len(session.new)), self.add()))

    def change_in_place(self):
        self.loaded().tags.append(next(self.numbers))

    def save_tags(self):
        tags = list(self.loaded().tags)
        flag_modified(self.bill, "tags")
        return tags

    def increment(self):
        self.loaded().amount += 7

    def bill_lines(self):
        for line in self.loaded().lines:
            line.state = "billed"

    def objects(self):
        loaded = vars(self.bill) if self.bill else {}
        return self.hooks, loaded.get("amount"), loaded.get("tags"), len(loaded.get("lines", ()))

    def close(self):
        self.target.close()


class Flows(SQLAlchemy):
    """Values flow into the guarded bill from its lines and its profile, which have no guard."""

    LOADS = ["log_in", "load_bill", "load_bill", "load_profile", "load_profile", "load_with_option", "load_lines"]
    EARLY_READS = ["note_visits", "note_visits_in_sql"]  # after a seal, but before the block
    GUARDED = [
        "total", "total", "add_line_and_total", "count_open", "refresh_and_total", "charge_visits", "copy_settings",
        "extend_settings", "change_settings_in_place",
    ]
    RIVALS = ["add_line", "remove_line", "reopen_line", "visit", "visit"]
    noted = 0

    def log_in(self):
        self.target.scalars(select(Profile).filter_by(id=self.other).options(defer(Profile.ratio))).one()

    def load_bill(self, *options):
        self.bill = self.target.scalars(select(EagerBill).filter_by(id=self.name).options(*options)).unique().one()

    def load_with_option(self):
        self.load_bill(joinedload(EagerBill.lines) if self.variant else lazyload(EagerBill.lines))

    def load_lines(self):
        self.load_bill()
        return [(line.number, line.state) for line in self.bill.lines]

    def load_profile(self):
        self.profile = self.target.scalars(select(Profile).filter_by(id=self.name)).one()

    def note_visits(self):
        self.load_profile()
        self.noted = self.profile.visits

    def note_visits_in_sql(self):
        self.noted = self.sql(f"SELECT visits FROM profiles WHERE id = '{self.name}'")

    def charge(self, amount):
        self.load_bill()
        self.bill.amount += amount + self.noted

    def total(self):
        self.charge(sum(number for number, _ in self.load_lines()))

    def add_line_and_total(self):
        self.load_bill()
        self.bill.lines.append(Line(number=100 + next(self.numbers), state="open"))
        self.total()

    def count_open(self):
        self.charge(sum(state == "open" for _, state in self.load_lines()))

    def refresh_and_total(self):
        self.load_bill()
        self.target.refresh(self.bill)
        self.total()

    def charge_visits(self):
        self.load_profile()
        self.charge(self.profile.visits)

    def copy_settings(self):
        self.load_profile()
        self.load_bill()
        self.bill.tags = sorted(self.profile.settings)

    def extend_settings(self):
        self.load_profile()
        self.profile.settings = {**self.profile.settings, "assigned": next(self.numbers)}

    def change_settings_in_place(self):
        self.load_profile()
        self.profile.settings["changed"] = next(self.numbers)
        flag_modified(self.profile, "settings")
