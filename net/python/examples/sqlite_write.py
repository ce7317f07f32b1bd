"""A fenced write to SQLite.

`shop.db` needs a table `account (id, balance)`. Protect it first:
`palisade sql sqlite --table account --key books | sqlite3 -bail shop.db`.
"""

import sqlite3

import palisade

db = sqlite3.connect("shop.db")
with palisade.lock("books", resource="shop.db", fence_at=db) as lock, palisade.fenced(db, lock.fence) as cursor:
    cursor.execute("UPDATE account SET balance = balance + 10 WHERE id = 1")
