"""The FastAPI recipes of the manual, and a route whose dependency commits only after a background task."""

import asyncio
import os
from typing import Annotated

from fastapi import BackgroundTasks, Depends
from sqlalchemy import Column, Integer, String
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


engine = create_async_engine(os.environ["POSTGRES_URL"].replace("postgres:", "postgresql+asyncpg:", 1))
recipe = run_blocks(
    "recipes.md", "FastAPI()", "StreamingResponse(",
    sessions=sessionmaker(engine, class_=AsyncSession), Bill=Bill, export_lines=export_lines,
)
app, mailed = recipe["app"], asyncio.Event()


@app.post("/bills/{bill_id}/mail")
async def mail(bill_id: str, tasks: BackgroundTasks, session: Annotated[AsyncSession, Depends(recipe["transaction"])]):
    tasks.add_task(mailed.wait)
    async with recipe["client"].hold(f"bills/{bill_id}", wait=180) as lease:
        async with highwater.sqlalchemy.fenced_async(session, lease):
            (await session.get(Bill, bill_id)).amount += 1


@app.post("/mailed")
async def finish_mail():
    mailed.set()
