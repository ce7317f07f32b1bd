"""A fenced write, which PostgreSQL rejects if a newer holder has taken over. Run `python postgres_write.py DSN`."""

import sys

import psycopg

import palisade

with psycopg.connect(sys.argv[1], autocommit=True) as db:
    palisade.sql.create_tables(db)
    db.execute("CREATE TABLE IF NOT EXISTS report (name text PRIMARY KEY, body text)")
    db.execute("SELECT palisade_protect_table('report', 'db/report')")
    with palisade.lock("db/report", resource="postgres://db/report", fence_at=db) as lock:
        db.execute("INSERT INTO report VALUES (%s, 'new')", [f"written under {lock.fence}"])
