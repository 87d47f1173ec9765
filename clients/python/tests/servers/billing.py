"""The FastAPI recipes of the manual, and a route whose dependency commits only after a background task."""

import asyncio
import os
from typing import Annotated

import anyio.to_thread
from fastapi import BackgroundTasks, Depends
from sqlalchemy import Column, Integer, String, create_engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import declarative_base, sessionmaker

import highwater
from pages import run_blocks


class Bill(declarative_base()):
    __tablename__ = "bills"
    id = Column(String, primary_key=True)
    amount = Column(Integer)


async def export_lines(bill_id):
    while True:
        yield f"{bill_id}\n"
        await asyncio.sleep(0.01)


URL = os.environ["POSTGRES_URL"]
engine = create_engine(URL.replace("postgres:", "postgresql+psycopg2:", 1))
async_engine = create_async_engine(URL.replace("postgres:", "postgresql+asyncpg:", 1))
recipe = run_blocks(
    "recipes.md", "FastAPI()", "StreamingResponse(",
    sessions=sessionmaker(engine), Bill=Bill, export_lines=export_lines,
)
app, mailed = recipe["app"], asyncio.Event()


async def transaction():
    async with AsyncSession(async_engine) as session, session.begin():
        yield session


@app.post("/idle-threads")
async def idle_threads():
    return anyio.to_thread.current_default_thread_limiter().available_tokens


@app.post("/bills/{bill_id}/mail")
async def mail(bill_id: str, tasks: BackgroundTasks, session: Annotated[AsyncSession, Depends(transaction)]):
    tasks.add_task(mailed.wait)
    async with recipe["async_client"].hold(f"bills/{bill_id}", wait=180) as lease:
        async with highwater.sqlalchemy.fenced_async(session, lease):
            (await session.get(Bill, bill_id)).amount += 1


@app.post("/mailed")
async def finish_mail():
    mailed.set()
