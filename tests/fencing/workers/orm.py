"""The Django and SQLAlchemy workers of the bank storm. `test_storm.py` describes their input and output."""

import os
import socket
import sys
import threading
from urllib.parse import urlsplit

import palisade

URL = urlsplit(os.environ["DATABASE_URL"])
ON_MYSQL, TAKES_OVER, CHANNEL = URL.scheme == "mysql", os.environ["TAKES_OVER"] == "True", os.environ["CHANNEL"]


def lock(client, accounts, database):
    keys = {f"account/{account}": f"account/{account}" for account in accounts}
    return client.lock_all(keys, fence_at=database if TAKES_OVER else None)


def fences_of(locks, accounts):
    """The fences that the worker must pass itself. With `fence_at`, there are none."""
    return [] if TAKES_OVER else [str(locks[f"account/{account}"].fence) for account in sorted(accounts)]


def admit(execute, fences):
    """Passes the fences as late as 0.1.4 allows. On MySQL, this must come before the transaction's first statement."""
    for fence in fences:
        execute(f"{'CALL' if ON_MYSQL else 'SELECT'} palisade_admit(%s)", (fence,))
    if ON_MYSQL and fences:
        execute("SET @palisade_fence = %s", ("\n".join(fences),))


def django():
    import django
    import pymysql
    from django.conf import settings
    from django.db import connection, models, transaction

    pymysql.install_as_MySQLdb()
    database = {"ENGINE": f"django.db.backends.{URL.scheme}", "HOST": URL.hostname, "PORT": URL.port}
    settings.configure(DATABASES={"default": database | {"NAME": URL.path[1:], "USER": URL.username}})
    django.setup()

    class Account(models.Model):
        id = models.CharField(primary_key=True, max_length=9)
        balance = models.IntegerField()

        class Meta:
            app_label, db_table = "bank", "account"

    class Transfer(models.Model):
        id = models.CharField(primary_key=True, max_length=20)

        class Meta:
            app_label, db_table = "bank", "transfer"

    def transfer(client, say, name, *accounts):
        with lock(client, accounts, connection) as locks:
            fences = fences_of(locks, accounts)
            loaded = [Account.objects.get(id=account) for account in accounts]
            say("read")
            with transaction.atomic(), connection.cursor() as cursor:
                admit(cursor.execute, fences)
                for account, change in zip(loaded, (-1, 1)):
                    account.balance += change
                    account.save()
                    say("writing")
                Transfer.objects.create(id=name)
            say("committed")

    return transfer


def sqlalchemy():
    from sqlalchemy import create_engine
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    driver = "pymysql" if ON_MYSQL else "psycopg"
    # The pool lends the connection that was used last.
    engine = create_engine(URL._replace(scheme=f"{URL.scheme}+{driver}").geturl(), pool_use_lifo=True)

    class Base(DeclarativeBase):
        id: Mapped[str] = mapped_column(primary_key=True)

    class Account(Base):
        __tablename__ = "account"
        balance: Mapped[int]

    class Transfer(Base):
        __tablename__ = "transfer"

    def transfer(client, say, name, *accounts):
        with lock(client, accounts, engine) as locks, Session(engine, expire_on_commit=False) as session:
            fences = fences_of(locks, accounts)
            loaded = [session.get(Account, account) for account in accounts]
            # This returns the connection to the pool, so the write can get the one that the successor has used.
            if ON_MYSQL:
                session.commit()
            say("read")
            admit(session.connection().exec_driver_sql, fences)
            for account, change in zip(loaded, (-1, 1)):
                account.balance += change
                session.flush()
                say("writing")
            session.add(Transfer(id=name))
            session.commit()
            say("committed")

    return transfer


def work(transfer, answers, steps):
    def say(line):
        print(line, file=steps, flush=True)
        return answers.readline()

    client = palisade.Client(ttl=2)
    while order := say("ready").split():
        try:
            transfer(client, say, *order)
        except Exception as error:
            say(f"failed {error!r} {error.__context__!r}")


transfer = globals()[sys.argv[1]]()
if CHANNEL:
    channel = socket.socket(fileno=int(CHANNEL))
    threading.Thread(target=work, args=(transfer, channel.makefile("r"), channel.makefile("w"))).start()
work(transfer, sys.stdin, sys.stdout)
