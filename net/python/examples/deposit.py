"""A deposit with SQLAlchemy, and a paused holder whose late write PostgreSQL refuses.

In a virtual environment, run `pip install ./net/python "psycopg[binary]" sqlalchemy` from the repository's root.
Point the PG* variables at a database of PostgreSQL 14 or later, start `palisade dev`, and run `python deposit.py`.
"""

from concurrent.futures import ThreadPoolExecutor

from sqlalchemy import create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

import palisade


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]


engine = create_engine("postgresql+psycopg://")


def deposit(amount: int) -> None:
    with palisade.lock("books", resource="shop/account", fence_at=engine), Session(engine) as session:
        session.get_one(Account, 1).balance += amount
        session.commit()  # Raises Superseded if this process was paused, and another holder has taken over.


# In production, a migration does this.
palisade.sql.create_tables(engine)
Base.metadata.create_all(engine)
with engine.begin() as db:
    db.execute(text("INSERT INTO account SELECT 1, 0 WHERE NOT EXISTS (SELECT FROM account)"))
    db.execute(text("SELECT palisade_protect_table('account', 'books')"))

# This holder loads the account, loses its lock after a second, and saves after its successor.
try:
    with palisade.lock("books", resource="shop/account", fence_at=engine, max_hold=1), Session(engine) as session:
        account = session.get_one(Account, 1)
        ThreadPoolExecutor().submit(deposit, 100).result()
        account.balance += 10
        session.commit()
except palisade.Superseded as error:
    print("the late write was refused:", error)
