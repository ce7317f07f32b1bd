"""The Python workers of the bank storm that use no ORM. `test_storm.py` describes their input and output."""

import json
import os
import sys

import palisade

client = palisade.Client(ttl=2)


def say(line):
    print(line, flush=True)
    return sys.stdin.readline()


def postgres(name, *accounts):
    """`fence_at` passes the fences before each write."""
    import psycopg

    db = psycopg.connect(prepare_threshold=None, autocommit=True)
    keys, balances = {f"account/{account}": f"account/{account}" for account in accounts}, {}
    with db, client.lock_all(keys, fence_at=db):
        for account, change in zip(accounts, (-1, 1), strict=True):
            balances[account] = (
                db.execute("SELECT balance FROM account WHERE id = %s", [account]).fetchone()[0] + change
            )
        say("read")
        with db.transaction():
            for account, balance in balances.items():
                db.execute("UPDATE account SET balance = %s WHERE id = %s", [balance, account])
                say("writing")
            db.execute("INSERT INTO transfer VALUES (%s)", [name])
        say("committed")


def mysql(name, *accounts):
    """PyMySQL alone, with the two statements."""
    import pymysql

    db = pymysql.connect(unix_socket=os.environ["SOCKET"], user="root", database=os.environ["DATABASE"])
    keys, balances = {f"account/{account}": f"account/{account}" for account in accounts}, {}

    def take_over(fence, cluster):
        cursor.execute("CALL palisade_take_over(%s)", [f"{fence} {cluster}"])

    with db, db.cursor() as cursor, client.lock_all(keys, fence_at=take_over) as locks:
        fences = "\n".join(locks.fences.values())
        for account, change in zip(accounts, (-1, 1), strict=True):
            cursor.execute("SELECT balance FROM account WHERE id = %s", [account])
            balances[account] = cursor.fetchone()[0] + change
        db.commit()
        say("read")
        cursor.execute("SET @palisade_fence = %s", [fences])
        for account, balance in balances.items():
            cursor.execute("UPDATE account SET balance = %s WHERE id = %s", [balance, account])
            say("writing")
        cursor.execute("INSERT INTO transfer VALUES (%s)", [name])
        db.commit()
        say("committed")


def s3(name, payer, payee):
    """One object has all accounts."""
    exec(os.environ["EXAMPLE"], example := {})
    with client.lock("report", resource="s3://reports/daily", fence_at=os.environ.get("GATE_URL") or None) as lock:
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
