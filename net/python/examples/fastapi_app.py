"""A bank on FastAPI and SQLAlchemy. It books one entry at a time for each account, however many hosts run it.

Install `fastapi[opentelemetry]`, `uvicorn`, `sqlalchemy[asyncio]` and `psycopg[binary]`, and prepare the database:

    psql -c 'CREATE TABLE entries (account text, amount int); CREATE TABLE reports (day text)'
    palisade sql postgres --table entries --key 'account/%s' --column account | psql
    palisade sql postgres --table reports --key report | psql

Set DATABASE_URL, and run `python fastapi_app.py`. To export traces and metrics, set OTEL_EXPORTER_OTLP_ENDPOINT.
"""

import os
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import date

import uvicorn
from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from sqlalchemy import make_url, text
from sqlalchemy.ext.asyncio import create_async_engine

import palisade.aio

# A waiting task occupies neither a thread nor a connection, so a burst for one account stalls no other account.
client = palisade.aio.Client(ttl=float(os.environ.get("LOCK_TTL", "30")))
engine = create_async_engine(make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg"))


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client:
        yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan, telemetry={"auto_configure": True})


@app.exception_handler(palisade.Busy)
@app.exception_handler(palisade.Unavailable)
@app.exception_handler(palisade.LockLost)
@app.exception_handler(palisade.Superseded)
async def unavailable(_: Request, error: palisade.Error) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, 503)


@app.get("/health")
async def health() -> str:
    return "ok"


@app.post("/accounts/{account}/entries")
async def book(account: str, amount: int) -> dict[str, int]:
    entry = {"account": account, "amount": amount}
    async with (
        client.lock(f"account/{account}", resource=f"bank://accounts/{account}", timeout=60, fence_at=engine),
        engine.begin() as db,
    ):
        before = await db.scalar(text("SELECT sum(amount) FROM entries WHERE account = :account"), entry)
        if (balance := (before or 0) + amount) < 0:
            raise HTTPException(409, "the balance would be negative")
        await db.execute(text("INSERT INTO entries VALUES (:account, :amount)"), entry)
    return {"balance": balance}


async def make_report(run: palisade.aio.Run) -> None:
    # This call blocks the event loop. The job keeps its lock, because the client renews from a thread.
    subprocess.run([os.environ.get("REPORT_COMMAND", "true")], check=True)
    async with engine.begin() as db:
        await db.execute(text("INSERT INTO reports VALUES (:day)"), {"day": run.slot})


# Cron calls this on every host.
@app.post("/reports/{day}")
async def report(day: date) -> dict[str, bool]:
    return {"ran": await client.once("report", slot=day.isoformat(), fence_at=engine).run(make_report)}


if __name__ == "__main__":
    uvicorn.run(app, port=int(os.environ.get("PORT", "8000")))
