"""A FastAPI application that handles one request at a time for each account, across all hosts.

Set DATABASE_URL, and run `uvicorn fastapi_app:app`.
"""

import os
from collections.abc import Iterator
from typing import Annotated

import psycopg
from fastapi import Depends, FastAPI, HTTPException
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

import palisade

app = FastAPI()
engine = create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(os.environ["DATABASE_URL"]))


def locked_session(account: str) -> Iterator[Session]:
    """FastAPI runs the route on another thread, so the fence must belong to the session, and not to the engine."""
    try:
        with (
            Session(engine) as session,
            palisade.lock(f"account/{account}", resource=f"postgres://db/{account}", timeout=10, fence_at=session),
        ):
            yield session
    except (palisade.Busy, palisade.Unavailable, palisade.Superseded) as error:
        raise HTTPException(503, str(error)) from error


@app.post("/accounts/{account}/entries")
def book(account: str, amount: int, session: Annotated[Session, Depends(locked_session, scope="function")]) -> str:
    session.execute(text("INSERT INTO entries VALUES (:account, :amount)"), {"account": account, "amount": amount})
    session.commit()
    return "booked"
