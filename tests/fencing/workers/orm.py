"""The Django and SQLAlchemy workers of the bank storm. `test_storm.py` describes their input and output."""

import os
import socket
import sys
import threading
from urllib.parse import urlsplit

import palisade

URL = urlsplit(os.environ["DATABASE_URL"])
ON_MYSQL, CHANNEL = URL.scheme == "mysql", os.environ["CHANNEL"]


def lock(client, accounts, database):
    return client.lock_all({f"account/{account}": f"account/{account}" for account in accounts}, fence_at=database)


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
        with lock(client, accounts, connection):
            loaded = [Account.objects.get(id=account) for account in accounts]
            say("read")
            with transaction.atomic():
                for account, change in zip(loaded, (-1, 1), strict=True):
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
        with lock(client, accounts, engine), Session(engine, expire_on_commit=False) as session:
            loaded = [session.get(Account, account) for account in accounts]
            # This returns the connection to the pool, so the write can get the one that the successor has used.
            if ON_MYSQL:
                session.commit()
            say("read")
            for account, change in zip(loaded, (-1, 1), strict=True):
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
