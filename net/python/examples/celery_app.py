"""A Celery task that writes to PostgreSQL under a lock.

Set CELERY_BROKER_URL and DATABASE_URL, and run `celery -A celery_app worker`.
"""

import os

import psycopg
from celery import Celery

import palisade

app = Celery()


@app.task(soft_time_limit=60, autoretry_for=(palisade.Busy, palisade.Unavailable, palisade.Superseded))
def book(account: str, amount: int) -> None:
    with (
        psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db,
        palisade.lock(f"account/{account}", resource=f"postgres://db/{account}", timeout=10, fence_at=db),
    ):
        db.execute("INSERT INTO entries VALUES (%s, %s)", [account, amount])
