"""The takeover, and the routine of a DBA, on PostgreSQL. No role here is a superuser."""

import json
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from servers import migration, shell, snippet, until
from test_postgres import PAGE, WRITE, A, B, refused, take_over, write

TABLES = ("floor", "operation", "term", "holder", "cluster")
ADVICE = r"(?s)fence_at.*palisade_take_over\(fence, cluster_id\).*PALISADE_FENCE_CLUSTER"


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_a_takeover_waits_for_the_old_holders_commit_and_shuts_out_its_next_write(db, level):
    old, new = db.connect(), db.connect()
    new.execute(f"SET default_transaction_isolation = '{level}'")
    take_over(old, "k@1/1")
    old.execute(f"BEGIN; SELECT palisade_admit('k@1/1'); {WRITE}")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(take_over, new, "k@2/2")
        until(lambda: db.value("SELECT pg_blocking_pids(%s)", [new.info.backend_pid]))
        # A busy old holder cannot starve the takeover.
        with refused("PF412"):
            write(db.connect(), "k@1/1")
        old.execute("COMMIT")
        waiting.result()
    assert new.execute("SELECT body FROM report").fetchone() == ("new",)
    with refused("PF412"):
        write(old, "k@1/1")
    with refused("PF412"):
        take_over(old, "k@1/1")
    with refused("PF428"):
        write(new)
    write(new, "k@2/2")


def test_no_rollback_can_undo_a_takeover(db):
    take_over(db, "k@1/1")
    call = f"CALL palisade_take_over('k@2/2', '{A}')"
    for statements in (f"BEGIN; {call}", f"SELECT 1; {call}"):
        with refused("2D000", "cannot take over inside a transaction(?s:.*)autocommit"):
            db.connect().execute(statements)
    write(db.connect(), "k@1/1")


def test_each_way_to_forget_the_takeover_fails_and_says_what_to_add(db):
    take_over(db, "k@2/2")
    for state, statement in (
        ("PF428", WRITE),
        ("PF428", "TRUNCATE report"),
        ("PF428", "SELECT palisade_admit('k@3/3')"),
        ("PF428", "SELECT palisade_admit('k@3/2')"),
        ("PF428", "SELECT palisade_admit('unprotected@1/1')"),
        ("PF428", "UPDATE palisade_floor SET floor = 3"),
        ("PF428", "UPDATE palisade_floor SET floor = 1"),
        ("PF428", "INSERT INTO palisade_floor VALUES ('new', 1)"),
        ("PF400", "CALL palisade_take_over('k@3/3')"),
    ):
        with refused(state, ADVICE):
            db.execute(statement)
    write(db.connect(), "k@2/2")


def test_a_repeated_takeover_does_not_disturb_the_holders_transactions(db):
    one = db.connect()
    take_over(db, "k@1/1")
    one.execute("BEGIN")
    take_over(db, "k@1/1")
    write(one, "k@1/1")


def test_a_holder_keeps_writing_if_the_clock_is_set_back(db):
    take_over(db, "k@1/1")
    db.execute("UPDATE palisade_holder SET since = since + interval '1 hour'")
    write(db.connect(), "k@1/1")


def test_the_rows_of_shared_grants_go_when_the_barrier_passes_them(db):
    take_over(db, *(f"k@{epoch}/{max(1, epoch - 2)}" for epoch in range(1, 21)))
    assert db.value("SELECT array_agg(epoch ORDER BY epoch) FROM palisade_holder") == [18, 19, 20]
    write(db.connect(), "k@18/16", "k@20/18")
    with refused("PF412"):
        write(db.connect(), "k@17/15")


@pytest.mark.parametrize("reset", ["DELETE FROM", "TRUNCATE"])
def test_a_key_without_a_floor_accepts_nobody_until_a_takeover(db, reset):
    take_over(db, "k@5/5")
    db.execute(f"{reset} palisade_floor")
    with refused("PF428"):
        write(db.connect(), "k@5/5")
    db.execute("SELECT palisade_adopt(%s)", [B])
    take_over(db, "k@1/1", cluster=B)
    write(db.connect(), "k@1/1")
    with refused("PF428"):
        write(db.connect(), "k@5/5")


def test_a_writer_needs_no_further_grant_and_only_the_owner_adopts(empty):
    empty.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC; GRANT ALL ON report TO app")
    empty.execute(migration("postgres", "--table=report", "--key=k"))
    app = empty.connect("app")
    take_over(app, "k@1/1")
    write(app, statement=f"SELECT palisade_admit_all('k@1/1'); {WRITE}")
    with refused("PF428", "not taken over"):
        write(app, statement="SET LOCAL palisade.unfenced = on; SELECT palisade_admit('k@2/2')")
    with refused("42501"):
        take_over(empty.connect("other"), "k@2/2")
    empty.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO app")
    with refused("42501"):
        app.execute("SELECT palisade_adopt(%s)", [B])


@pytest.mark.parametrize("then", ["nothing", "again", "lenient", "rename", "plain dump", "custom dump"])
def test_the_rule_holds_whatever_happens_next(db, postgres, stack, then):
    take_over(db, "k@2/2")
    if then.endswith("dump"):
        source, db = db, postgres.create(stack)
        dump, load = ("", "psql -Xv ON_ERROR_STOP=1") if then == "plain dump" else ("-Fc", "pg_restore -d")
        shell(f"pg_dump {dump} {source.url} | {load} {db.url}")
    scripts = {
        "again": migration("postgres", "--table=report", "--key=k"),
        "lenient": "SELECT palisade_unprotect('report'), palisade_protect_table('report', 'k', mode => 'lenient')",
        "rename": "ALTER TABLE report RENAME TO piece; CREATE VIEW report AS TABLE piece",
    }
    db.execute(scripts.get(then, ""))
    one = db.connect()
    write(one, "k@2/2")
    for state, fences in (("PF428", []), ("PF428", ["k@3/3"]), ("PF412", ["k@1/1"])):
        with refused(state):
            write(one, *fences)
    with refused("PF409"):
        take_over(one, "k@3/3", cluster=B)
    for table in TABLES:
        with refused("2BP01"):
            db.execute(f"DROP TABLE palisade_{table}")


def test_only_unprotect_ends_the_protection(db):
    with refused("PF400", "palisade_unprotect"):
        db.execute(migration("postgres", "--table=report", "--key=k", "--warn"))
    db.execute(f"SELECT palisade_unprotect('report'); {WRITE}; DROP TABLE palisade_floor")


@pytest.mark.parametrize("table", TABLES)
def test_a_cascade_stops_all_writes_until_the_owner_protects_the_table_again(db, table):
    take_over(db, "k@2/2")
    db.execute(f"DROP TABLE palisade_{table} CASCADE")
    for statement in (migration("postgres", "--table=report", "--key=k"), WRITE):
        with refused("PF409", "was dropped"):
            db.execute(statement)
    db.execute("SELECT palisade_unprotect('report');" + migration("postgres", "--table=report", "--key=k"))
    with refused("PF428", "not taken over"):
        write(db.connect(), "k@3/3")
    take_over(db, "k@3/3")
    write(db.connect(), "k@3/3")


def test_a_table_refuses_all_writes_when_its_keys_column_is_dropped(empty):
    empty.execute(migration("postgres", "--table=report", "--key=%s", "--column=name"))
    empty.execute("ALTER TABLE report DROP name CASCADE")
    with refused("PF409", "column of its key"):
        empty.execute(WRITE)
    empty.execute("SELECT palisade_protect_table('report', 'k')")
    take_over(empty, "k@1/1")
    write(empty.connect(), "k@1/1")


def test_another_cluster_is_refused_until_it_is_adopted(db):
    one, adopted = db.connect(), "44ffb3c7556fd973"
    take_over(one, "k@5/5")
    for fence in ("k@1/1", "k@5/5", "k@6/6", "new@8/8"):
        with refused("PF409", rf"belongs to the cluster {A}(?s:.*)palisade_adopt\('{adopted}'\)"):
            take_over(one, fence, cluster=adopted)
    assert db.execute("TABLE palisade_floor").fetchall() == [("k", 5)]
    write(one, "k@5/5", statement="SELECT palisade_first_time('k@5/5', 'report', 'Monday')")
    db.execute(f"SELECT palisade_adopt('{adopted}')")
    for _ in ("before the first takeover", "after it"):
        with refused("PF428"):
            write(one, "k@5/5")
        with refused("PF409"):
            take_over(one, "k@6/6")
        take_over(one, "k@1/1", cluster=adopted)
    write(one, "k@1/1")
    assert db.value("SELECT id FROM palisade_operation") == "Monday"


@pytest.mark.parametrize(("end", "winner"), [("COMMIT", A), ("ROLLBACK", B)])
def test_only_one_of_two_first_takeovers_claims_the_database(db, end, winner):
    first, second = db.connect(), db.connect()
    first.execute(f"BEGIN; SELECT palisade_raise_floor('a@1/1', '{A}')")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(take_over, second, "b@1/1", cluster=B)
        until(lambda: db.value("SELECT pg_blocking_pids(%s)", [second.info.backend_pid]))
        first.execute(end)
    assert getattr(waiting.exception(), "sqlstate", None) == ("PF409" if winner == A else None)
    assert db.execute("SELECT id, key FROM palisade_cluster, palisade_floor").fetchall() == [(winner, winner[0])]


def test_a_cluster_id_is_accepted_in_each_form_that_clients_accept(db):
    for same in (f" {A.upper()}\r\n", A, f"{'c' * 32}-{A}"):
        take_over(db, "k@1/1", cluster=same)
    for bad in ("CLUSTER_ID", A + "a", "undefined", "c" * 32, "", None):
        with refused("PF400", "palisade status"):
            take_over(db, "k@1/1", cluster=bad)
        with refused("PF400", "palisade status"):
            db.execute("SELECT palisade_adopt(%s)", [bad])
    write(db.connect(), "k@1/1")


def test_only_the_listed_operations_need_a_fence(empty):
    statements = {
        "insert": ["INSERT INTO report VALUES ('weekly')"],
        "update": [WRITE],
        "delete": ["DELETE FROM report", "TRUNCATE report"],
    }
    for chosen in ("UPDATE, DELETE", "insert", "update", "delete", "delete,insert,update"):
        empty.execute(migration("postgres", "--table=report", "--key=k", f"--operations={chosen}"))
        take_over(empty, "k@1/1")
        for operation, statement in ((name, it) for name in statements for it in statements[name]):
            empty.execute(f"BEGIN; SELECT palisade_admit('k@1/1'); {statement}; ROLLBACK")
            if operation in chosen.lower():
                with refused("PF428"):
                    empty.execute(statement)
            else:
                empty.execute(f"BEGIN; {statement}; ROLLBACK")


def test_an_update_cannot_escape_by_moving_its_row(empty):
    empty.execute("""CREATE TABLE orders (id int) PARTITION BY LIST (id);
        CREATE TABLE one PARTITION OF orders FOR VALUES IN (1); CREATE TABLE rest PARTITION OF orders DEFAULT""")
    shell(snippet(PAGE, "--operations"), **empty.variables)
    empty.execute("INSERT INTO orders VALUES (1)")
    with refused("PF428"):
        empty.execute("UPDATE orders SET id = 2")
    for wrong in ("operations => 'update'", "operations => ''", "operations => 'select'", "mode => 'guard'"):
        with refused("PF400"):
            empty.execute(f"SELECT palisade_protect_table('orders', 'k', {wrong})")


def test_the_owner_restores_only_the_data(db, postgres, stack, tmp_path):
    copy = postgres.create(stack)
    take_over(db, "k@2/2")
    write(db.connect(), "k@2/2")
    shell(f"pg_dump -Fc -f dump {db.url}; pg_restore --schema-only -d {copy.url} dump", tmp_path)
    shell(f"PGOPTIONS='-c palisade.unfenced=on' pg_restore --data-only -d {copy.url} dump", tmp_path)
    with refused("PF412"):
        write(copy.connect(), "k@1/1")
    write(copy.connect(), "k@2/2")
    take_over(copy, "k@3/3")
    write(copy.connect(), "k@3/3")


def test_the_list_of_statements_is_the_same_migration(empty):
    for statement in json.loads(migration("postgres", "--table=report", "--key=k?1", "--statements")):
        # Knex would take a question mark for a parameter.
        assert "?" not in statement
        empty.execute(statement, prepare=True)
    with refused("PF428", r"lock k\?1,"):
        empty.execute(WRITE)
    one, two = sqlite3.connect(":memory:"), sqlite3.connect(":memory:")
    one.executescript(migration("sqlite"))
    for statement in json.loads(migration("sqlite", "--statements")):
        two.execute(statement)
    assert list(one.iterdump()) == list(two.iterdump())
