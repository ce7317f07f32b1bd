"""A FastAPI application that handles one request at a time for each account, across all hosts.

Set DATABASE_URL, and run `uvicorn fastapi_app:app`.
"""

import os
from collections.abc import Iterator
from typing import Annotated

import psycopg
from fastapi import Depends, FastAPI, HTTPException

import palisade

app = FastAPI()


def account_lock(account: str) -> Iterator[palisade.Lock]:
    try:
        with palisade.lock(f"account/{account}", resource=f"postgres://db/{account}", timeout=10) as lock:
            yield lock
    except (palisade.Busy, palisade.Unavailable, palisade.Superseded) as error:
        raise HTTPException(503, str(error)) from error


@app.post("/accounts/{account}/entries")
def book(account: str, amount: int, lock: Annotated[palisade.Lock, Depends(account_lock, scope="function")]) -> str:
    with psycopg.connect(os.environ["DATABASE_URL"]) as db, palisade.fenced(db, lock.fence) as cursor:
        cursor.execute("INSERT INTO entries VALUES (%s, %s)", [account, amount])
    return "booked"
