"""The Python workers of the bank storm that use no ORM. `test_storm.py` describes their input and output."""

import json
import os
import sys

import palisade

client = palisade.Client(ttl=2)


def say(line):
    print(line, flush=True)
    return sys.stdin.readline()


def transfer(db, name, accounts, before_reading, before_writing):
    keys = {account: f"account/{account}" for account in sorted(accounts)}
    with db, db.cursor() as cursor, client.lock_all({key: key for key in keys.values()}) as locks:
        fences, balances = {account: str(locks[key].fence) for account, key in keys.items()}, {}
        for fence in fences.values():
            before_reading(cursor, fence)
        for account, change in zip(accounts, (-1, 1)):
            cursor.execute("SELECT balance FROM account WHERE id = %s", [account])
            balances[account] = cursor.fetchone()[0] + change
        db.commit()
        say("read")
        cursor.execute("BEGIN")
        for account, fence in fences.items():
            cursor.execute(before_writing, [fence])
            say("writing")
            cursor.execute("UPDATE account SET balance = %s WHERE id = %s", [balances[account], account])
        cursor.execute("INSERT INTO transfer VALUES (%s)", [name])
        db.commit()
        say("committed")


def postgres(name, *accounts):
    import psycopg

    def take_over(cursor, fence):
        cursor.execute("CALL palisade_take_over(%s, %s)", [fence, os.environ.get("PALISADE_CLUSTER_ID")])

    db = psycopg.connect(prepare_threshold=None, autocommit=True)
    transfer(db, name, accounts, take_over, "SELECT palisade_admit(%s)")


def released_postgres(name, *accounts):
    """A program for 0.1.4 has no takeover, and passes the fence in its reading transaction too."""
    import psycopg

    db, admit = psycopg.connect(prepare_threshold=None), "SELECT palisade_admit(%s)"
    transfer(db, name, accounts, lambda cursor, fence: cursor.execute(admit, [fence]), admit)


def released_mysql(name, *accounts):
    import pymysql

    def admit(cursor, fence):
        cursor.execute("CALL palisade_admit(%s)", [fence])

    db = pymysql.connect(unix_socket=os.environ["SOCKET"], user="root", database=os.environ["DATABASE"])
    transfer(db, name, accounts, admit, "SET @palisade_fence = %s")


def s3(name, payer, payee):
    """One object has all accounts."""
    exec(os.environ["EXAMPLE"], example := {})
    with client.lock("report", resource="s3://reports/daily") as lock:
        store = example["fenced_s3"](lock.fence)
        balances, recorded = json.load(store.get_object(Bucket="reports", Key="daily")["Body"])
        say("read")
        balances[payer] -= 1
        balances[payee] += 1
        say("writing")
        store.put_object(Bucket="reports", Key="daily", Body=json.dumps([balances, [*recorded, name]]))
        say("committed")


while order := say("ready").split():
    try:
        globals()[sys.argv[1]](*order)
    except Exception as error:
        say(f"failed {error!r} {error.__context__!r}")
