"""Prints how many functions SQLAlchemy calls for code that takes no lease, with or without a client in the process.

    python overhead.py ROUNDS [client]
"""

import cProfile
import importlib
import pstats
import sys

from sqlalchemy import JSON, Column, Integer, create_engine
from sqlalchemy.orm import Session, declarative_base


class Row(declarative_base()):
    __tablename__ = "rows"
    id = Column(Integer, primary_key=True)
    data = Column(JSON)


def work():
    session.get(Row, 1)
    session.commit()


client = "client" in sys.argv[2:] and importlib.import_module("highwater").Client()
engine = create_engine("sqlite://")
Row.metadata.create_all(engine)
session = Session(engine)
session.add(Row(id=1, data={"number": 1}))
work()
with cProfile.Profile() as profile:
    for _ in range(int(sys.argv[1])):
        work()
print(pstats.Stats(profile).total_calls)
