"""The Python worker of the bank storm. `test_storm.py` describes its input and output."""

import json
import os
import sys

import palisade

client = palisade.Client(ttl=2)


def say(line):
    print(line, flush=True)
    return sys.stdin.readline()


def transfer(db, name, accounts, admit, select=None):
    keys = {account: f"account/{account}" for account in sorted(accounts)}
    with db, db.cursor() as cursor, client.lock_all({key: key for key in keys.values()}) as locks:
        fences, balances = {account: str(locks[key].fence) for account, key in keys.items()}, {}
        for fence in fences.values():
            cursor.execute(admit, [fence])
        for account, change in zip(accounts, (-1, 1)):
            cursor.execute("SELECT balance FROM account WHERE id = %s", [account])
            balances[account] = cursor.fetchone()[0] + change
        db.commit()
        say("read")
        for account, fence in fences.items():
            cursor.execute(select or admit, [fence])
            say("writing")
            cursor.execute("UPDATE account SET balance = %s WHERE id = %s", [balances[account], account])
        cursor.execute("INSERT INTO transfer VALUES (%s)", [name])
        db.commit()
        say("committed")


def postgres(name, *accounts):
    import psycopg

    transfer(psycopg.connect(prepare_threshold=None), name, accounts, "SELECT palisade_admit(%s)")


def mysql(name, *accounts):
    import pymysql

    db = pymysql.connect(unix_socket=os.environ["SOCKET"], user="root", database=os.environ["DATABASE"])
    transfer(db, name, accounts, "CALL palisade_admit(%s)", "SET @palisade_fence = %s")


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
