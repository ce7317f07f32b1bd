"""The takeover, strict tables, and the routine of a DBA, on PostgreSQL. No role here is a superuser."""

import json
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import palisade
import pytest

from servers import migration, shell, snippet, until
from test_postgres import PAGE, RELEASED, WRITE, refused, write

OF_014 = Path(__file__).with_name("released-0.1.4.sql").read_text()
A, B = "a" * 16, "b" * 16
# The first epoch of a cluster that was restored in 2027.
RESTORED = 1_800_000_000 << 20
TABLES = ("floor", "operation", "term", "writer", "cluster")


@pytest.fixture
def strict(empty):
    empty.execute(migration("postgres", "--table=report", "--key=k", "--strict"))
    return empty


def take_over(connection, fence, cluster=None):
    connection.execute("CALL palisade_take_over(%s, %s)", [fence, cluster])


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_a_takeover_waits_for_the_old_holders_commit_and_shuts_out_its_next_write(db, level):
    old, new = db.connect(), db.connect()
    new.execute(f"SET default_transaction_isolation = '{level}'")
    take_over(old, "k@1/1")
    old.execute(f"BEGIN; SELECT palisade_admit('k@1/1'); {WRITE}")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(take_over, new, "k@2/2")
        until(lambda: db.value("SELECT pg_blocking_pids(%s)", [new.info.backend_pid]))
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
    call = "CALL palisade_take_over('k@2/2')"
    for statements in (f"BEGIN; {call}", f"SELECT 1; {call}"):
        with refused("2D000", "cannot take over inside a transaction(?s:.*)autocommit"):
            db.connect().execute(statements)
    write(db.connect(), "k@1/1")


def test_a_writer_needs_no_further_grant_and_only_the_owner_adopts(empty):
    empty.execute("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC; GRANT ALL ON report TO app")
    empty.execute(migration("postgres", "--table=report", "--key=k", "--strict"))
    app = empty.connect("app")
    take_over(app, "k@1/1", A)
    write(app, statement=f"SELECT palisade_admit_all('k@1/1'); {WRITE}")
    with refused("PF428", "not taken over"):
        write(app, statement="SET LOCAL palisade.unfenced = on; SELECT palisade_admit('k@2/2')")
    with refused("42501"):
        take_over(empty.connect("other"), "k@2/2", A)
    empty.execute("GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO app")
    with refused("42501"):
        app.execute("SELECT palisade_adopt(%s)", [B])


@pytest.mark.parametrize("then", ["nothing", "0.1.3", "0.1.4", "again", "rename", "plain dump", "custom dump"])
def test_a_strict_table_demands_a_takeover_of_its_own_keys_whatever_happens_next(strict, postgres, stack, then):
    db = strict
    db.execute(
        "CREATE TABLE part (id text)"
        + ";"
        + migration("postgres", "--table=part", "--key=ö_\\%/%s", "--column=id", "--strict")
    )
    take_over(db, "k@2/2", A)
    if then.endswith("dump"):
        db = postgres.create(stack)
        dump, load = ("", "psql -Xv ON_ERROR_STOP=1") if then == "plain dump" else ("-Fc", "pg_restore -d")
        shell(f"pg_dump {dump} {strict.url} | {load} {db.url}")
    scripts = {
        "0.1.3": RELEASED,
        "0.1.4": OF_014 + "SELECT palisade_protect('report', 'k')",
        "again": migration("postgres", "--table=report", "--key=k"),
        "rename": "ALTER TABLE part RENAME TO piece; ALTER TABLE piece RENAME id TO name",
    }
    db.execute(scripts.get(then, ""))
    for arguments in ("'k@3/3'", "'k', 3, 3", "'ö_\\%/x@1/1'"):
        with refused("PF428", "has not taken over(?s:.*)before you read"):
            db.execute(f"SELECT palisade_admit({arguments})")
    write(db.connect(), "kk@1/1", "öx\\%/x@1/1", "ö_\\x/x@1/1", statement=f"SELECT palisade_admit('k', 2, 2); {WRITE}")
    with refused("PF412"):
        write(db.connect(), "k@1/1")
    with refused("PF409"):
        take_over(db, "k@3/3", B)
    for table in TABLES:
        with refused("2BP01"):
            db.execute(f"DROP TABLE palisade_{table}")


def test_only_unprotect_ends_strictness_and_a_new_key_takes_it_along(strict):
    with refused("PF400", "palisade_unprotect"):
        strict.execute(migration("postgres", "--table=report", "--key=k", "--warn"))
    strict.execute("SELECT palisade_protect('report', 'other'), palisade_admit('k@1/1')")
    with refused("PF428", "not taken over"):
        write(strict.connect(), "other@1/1")
    strict.execute("SELECT palisade_unprotect('report'), palisade_admit('other@1/1')")
    strict.execute(
        f"{WRITE}; SELECT palisade_protect_table('report', 'k'); DROP TABLE report; DROP TABLE palisade_floor"
    )


@pytest.mark.parametrize("table", TABLES)
def test_a_cascade_stops_all_writes_until_the_owner_protects_the_table_again(strict, table):
    take_over(strict, "k@2/2")
    strict.execute(f"DROP TABLE palisade_{table} CASCADE")
    with refused("PF409", "was dropped"):
        strict.execute(migration("postgres", "--table=report", "--key=k", "--strict"))
    strict.execute(OF_014)
    with refused("PF409", "was dropped"):
        write(strict.connect(), "k@2/2")
    strict.execute(
        "SELECT palisade_unprotect('report');" + migration("postgres", "--table=report", "--key=k", "--strict")
    )
    with refused("PF428", "not taken over"):
        write(strict.connect(), "k@3/3")
    take_over(strict, "k@3/3", A)
    write(strict.connect(), "k@3/3")


def test_a_strict_table_refuses_all_writes_when_its_keys_column_is_dropped(empty):
    empty.execute(migration("postgres", "--table=report", "--key=%s", "--column=name", "--strict"))
    empty.execute("ALTER TABLE report DROP name CASCADE")
    with refused("PF409", "column of its key"):
        empty.execute(WRITE)
    empty.execute("SELECT palisade_protect_table('report', 'k')")
    take_over(empty, "k@1/1")
    write(empty.connect(), "k@1/1")


def test_a_drill_cannot_claim_a_database_that_has_just_become_strict(db):
    take_over(db, "k@5/5", A)
    take_over(db, "of a lenient database@1/1", B)
    db.execute("SELECT palisade_protect_table('report', 'k')")
    with refused("PF409"):
        take_over(db, f"k@{RESTORED}/{RESTORED}", B)
    take_over(db, "k@6/6", A)


def test_floors_of_a_lenient_table_are_not_created_again_silently(db, caplog):
    one, notices = db.connect(), []
    one.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    palisade.sql.create_tables(one)
    assert not caplog.text
    db.execute("DROP TABLE palisade_floor")
    palisade.sql.create_tables(one)
    assert "accept replaced holders again" in caplog.text and "accept replaced holders again" in notices[0]


def test_another_cluster_is_refused_until_it_is_adopted(strict):
    one, adopted = strict.connect(), "44ffb3c7556fd973"
    take_over(one, "k@5/5", A)
    take_over(one, "lenient@7/7", A)
    for fence in ("k@1/1", "k@5/5", "k@6/6", "lenient@8/8"):
        with refused("PF409", rf"belongs to the cluster {A}(?s:.*)palisade_adopt\('{adopted}'\)"):
            take_over(one, fence, adopted)
    write(one, "k@5/5")
    strict.execute(snippet(PAGE, "palisade_adopt"))
    for _ in ("before the first takeover", "after it"):
        with refused("PF428"):
            write(one, "k@5/5")
        with refused("PF409"):
            take_over(one, "k@6/6", A)
        take_over(one, "k@1/1", adopted)
    write(one, "k@1/1")
    with refused("PF412"):
        write(one, "lenient@6/6")


@pytest.mark.parametrize(("ours", "theirs"), [(None, None), (A, None), (None, B), (A, B)])
@pytest.mark.parametrize("first", [1, RESTORED - (14 * 86400 << 20)])
def test_a_restored_cluster_is_recognized_even_without_its_id(strict, ours, theirs, first):
    take_over(strict, f"k@{first}/{first}", ours)
    with refused("PF409"):
        take_over(strict, f"k@{RESTORED}/{RESTORED}", theirs)
    take_over(strict, f"k@{first + 10**11}/{first + 10**11}", ours)
    strict.execute("SELECT palisade_adopt(%s)", [B])
    for epoch in (RESTORED, RESTORED + 1):
        take_over(strict, f"k@{epoch}/{epoch}", theirs)


def test_a_cluster_id_is_accepted_in_each_form_that_clients_accept(strict):
    take_over(strict, "k@1/1")
    for same in (A, f" {A.upper()}\r\n", f"{'c' * 32}-{A}", "c" * 32, "", None):
        take_over(strict, "k@1/1", same)
    take_over(strict, f"k@{RESTORED}/{RESTORED}", A)
    assert strict.value("SELECT id FROM palisade_cluster") == A
    for bad in ("prod", A + "a", "undefined"):
        with refused("PF400", "palisade status"):
            take_over(strict, "k@1/1", bad)
    for bad in ("CLUSTER_ID", "c" * 32, "", None):
        with refused("PF400", "palisade status"):
            strict.execute("SELECT palisade_adopt(%s)", [bad])


@pytest.mark.parametrize("options", [[], ["--strict"]])
def test_only_the_listed_operations_need_a_fence(empty, options):
    statements = {
        "insert": ["INSERT INTO report VALUES ('weekly')"],
        "update": [WRITE],
        "delete": ["DELETE FROM report", "TRUNCATE report"],
    }
    for chosen in ("UPDATE, DELETE", "insert", "update", "delete", "delete,insert,update"):
        empty.execute(migration("postgres", "--table=report", "--key=k", f"--operations={chosen}", *options))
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


@pytest.mark.parametrize("prepared", ["db", "strict"])
def test_the_owner_restores_only_the_data(request, prepared, postgres, stack, tmp_path):
    db, copy = request.getfixturevalue(prepared), postgres.create(stack)
    take_over(db, "k@2/2", A)
    write(db.connect(), "k@2/2")
    shell(f"pg_dump -Fc -f dump {db.url}; pg_restore --schema-only -d {copy.url} dump", tmp_path)
    shell(f"PGOPTIONS='-c palisade.unfenced=on' pg_restore --data-only -d {copy.url} dump", tmp_path)
    with refused("PF412"):
        write(copy.connect(), "k@1/1")
    take_over(copy, "k@3/3", A)
    write(copy.connect(), "k@3/3")


@pytest.mark.parametrize("release", [RELEASED, OF_014], ids=["0.1.3", "0.1.4"])
def test_the_floors_and_writers_of_a_release_meet_the_takeover(empty, release):
    empty.execute(release + "SELECT palisade_admit('k', 5, 5);" + migration("postgres", "--table=report", "--key=k"))
    with refused("PF412"):
        take_over(empty, "k@4/4")
    for again, epoch in (("", 6), (release, 8)):
        empty.execute(again)
        take_over(empty, f"k@{epoch}/{epoch}", A)
        with refused("PF412"):
            empty.execute(f"SELECT palisade_admit('k', {epoch - 1}, {epoch - 1})")
        empty.execute(f"SELECT palisade_admit('k', {epoch + 1}, {epoch + 1}); {WRITE}")


def test_the_list_of_statements_is_the_same_migration(empty):
    for statement in json.loads(migration("postgres", "--table=report", "--key=k?1", "--strict", "--statements")):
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
