"""One application for every server. Each request or job adds 1 to a counter, in a transaction that outlasts its hold.

Like many real modules, this one runs a query and holds a lease when it is imported.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Iterator
from typing import Annotated, Any
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.db import connection, models, transaction
from django.http import HttpRequest, HttpResponse
from django.urls import path
from fastapi import Depends, FastAPI
from sqlalchemy import Column, Integer, String, create_engine, select, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session, declarative_base

import highwater

WORK = 0.02  # seconds between a read and its write, in which a lost update can happen
GATE = "SELECT pg_advisory_xact_lock_shared(hashtext('{}'))"  # lets a test stop a request before its commit
URL = os.environ["POSTGRES_URL"]
SERVER = urlsplit(URL)
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="unused", DATABASES={"default": {
    "ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "HOST": SERVER.hostname, "PORT": SERVER.port,
    "USER": SERVER.username, "PASSWORD": SERVER.password, "ATOMIC_REQUESTS": True,
}})
django.setup()
engine = create_engine(URL.replace("postgres:", "postgresql+psycopg2:", 1))
async_engine = create_async_engine(URL.replace("postgres:", "postgresql+asyncpg:", 1))
client, async_client = highwater.Client(timeout=60), highwater.AsyncClient(timeout=60)


class Row(models.Model):
    name = models.CharField(primary_key=True, max_length=64)
    amount = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "counts"


class Count(declarative_base()):
    __tablename__ = "counts"
    name = Column(String, primary_key=True)
    amount = Column(Integer)


with client.hold(f"startup/{os.getpid()}"), Session(engine) as first:
    first.query(Count).first()
engine.dispose()  # the server may fork


def add_with_django(name: str, wait: float, seal: str) -> None:
    with client.hold(f"counts/{name}", ttl=3600, wait=wait, seal="default" if seal == "own" else None) as lease:
        row = Row.objects.get(name=name)
        time.sleep(WORK)
        with highwater.django.fenced(lease):
            row.amount += 1
            row.save()
    connection.cursor().execute(GATE.format(name))


def add_with_sqlalchemy(session: Session, name: str, wait: float, seal: str) -> None:
    target = {"own": session, "engine": engine}.get(seal)
    with client.hold(f"counts/{name}", ttl=3600, wait=wait, seal=target) as lease:
        amount = session.query(Count.amount).filter_by(name=name).scalar()
        time.sleep(WORK)
        with highwater.sqlalchemy.fenced(session, lease):
            session.get(Count, name).amount = amount + 1
    session.execute(text(GATE.format(name)))


def view(request: HttpRequest, name: str) -> HttpResponse:
    add_with_django(name, float(request.GET["wait"]), request.GET["seal"])
    return HttpResponse()


def blocking_transaction() -> Iterator[Session]:
    with Session(engine) as session, session.begin():
        yield session


async def async_transaction() -> AsyncIterator[AsyncSession]:
    async with AsyncSession(async_engine) as session, session.begin():
        yield session


urlpatterns = [path("view/<name>", view)]
wsgi, asgi = get_wsgi_application(), FastAPI()
asgi.mount("/django", get_asgi_application())


@asgi.post("/def/{name}")
def blocking(
    name: str, wait: float, seal: str, session: Annotated[Session, Depends(blocking_transaction, scope="function")],
) -> None:
    add_with_sqlalchemy(session, name, wait, seal)


@asgi.post("/async/{name}")
async def asynchronous(
    name: str, wait: float, seal: str, session: Annotated[AsyncSession, Depends(async_transaction, scope="function")],
) -> None:
    target = {"own": session, "engine": async_engine}.get(seal)
    async with async_client.hold(f"counts/{name}", ttl=3600, wait=wait, seal=target) as lease:
        amount = await session.scalar(select(Count.amount).filter_by(name=name))
        await asyncio.sleep(WORK)
        async with highwater.sqlalchemy.fenced_async(session, lease):
            (await session.get(Count, name)).amount = amount + 1
    await session.execute(text(GATE.format(name)))


def job(library: str, *arguments: Any) -> bool:
    if library == "django":
        with transaction.atomic():
            add_with_django(*arguments)
        connection.close()
    else:
        with Session(engine) as session, session.begin():
            add_with_sqlalchemy(session, *arguments)
    return True


if broker := os.environ.get("CELERY_SOCKET"):
    from celery import Celery

    celery = Celery(broker=f"redis+socket://{broker}", backend=f"redis+socket://{broker}")
    celery.task(job, name="job")
