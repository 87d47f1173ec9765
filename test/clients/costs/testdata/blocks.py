"""Like blocks.go."""

import sqlite3
import sys
from urllib.parse import urlsplit

import psycopg
import pymysql

from highwater.dbapi import fenced
from highwater.testing import Client

url = urlsplit(sys.argv[1])
match url.scheme:
    case "postgres":
        db = psycopg.connect(sys.argv[1])
    case "mysql":
        db = pymysql.connect(host=url.hostname, port=url.port, user=url.username, password=url.password, database=url.path[1:])
    case "sqlite":
        db = sqlite3.connect(url.path)
        db.executescript("PRAGMA foreign_keys = ON; PRAGMA recursive_triggers = ON")

client = Client()
for block, count in map(str.split, sys.stdin):
    for _ in range(int(count)):
        if block == "first":
            lease = client.take_over("Python")
        with fenced(db, lease):
            db.cursor().execute("UPDATE t0 SET n = n + 1 WHERE id = 'Python'")
    print("done", flush=True)
