"""Runs database code that takes no lease, to measure what a client in the same process costs it.

    python overhead.py WORKLOAD ROUNDS [client]

It prints how many functions the rounds called. For instruction counts, set COUNT_CALLS=0, run it under
`valgrind --tool=cachegrind` with two numbers of rounds, and subtract. The drivers' workloads need MYSQL_SOCKET.
"""

import cProfile
import gc
import os
import pstats
import sys

import MySQLdb
import pymysql
from sqlalchemy import JSON, Column, Integer, create_engine, select
from sqlalchemy.orm import Session, declarative_base

import highwater


class Row(declarative_base()):
    __tablename__ = "rows"
    id = Column(Integer, primary_key=True)
    data = Column(JSON)


def orm(read):
    engine = create_engine("sqlite://", future=True)
    Row.metadata.create_all(engine)
    session = Session(engine, future=True)
    session.add_all(Row(id=number, data={"number": number}) for number in range(100))
    return lambda: (read(session), session.commit())


def driver(module):
    connection = module.connect(unix_socket=os.environ["MYSQL_SOCKET"], user="root", database="shop")
    cursor = connection.cursor()
    query = "SELECT invoice, amount FROM payments WHERE invoice = %s"
    return lambda: (cursor.execute(query, ("none",)), cursor.fetchall(), connection.commit())


WORKLOADS = {
    "get": lambda: orm(lambda session: session.get(Row, 1)),
    "load": lambda: orm(lambda session: session.scalars(select(Row)).all()),
    "pymysql": lambda: driver(pymysql),
    "mysqlclient": lambda: driver(MySQLdb),
}

if __name__ == "__main__":
    client = "client" in sys.argv[3:] and highwater.Client()
    work, profile = WORKLOADS[sys.argv[1]](), cProfile.Profile()
    work()
    gc.freeze()
    if counts := os.environ.get("COUNT_CALLS") != "0":
        profile.enable()
    for _ in range(int(sys.argv[2])):
        work()
    print(counts and pstats.Stats(profile).total_calls)
