"""What a protected table accepts and refuses. No role here is a superuser."""

import sys
from contextlib import contextmanager
from urllib.parse import quote

import palisade
import psycopg
import pytest

from servers import ROOT, migration, shell, snippet

A, B = "a" * 16, "b" * 16
PAGE = "fencing/postgres.md"
WRITE = "UPDATE report SET body = 'new'"


@contextmanager
def refused(state, words=None):
    with pytest.raises(psycopg.Error, match=words) as caught:
        yield
    assert caught.value.sqlstate == state, caught.value


def take_over(connection, *fences, cluster=A):
    for fence in fences:
        connection.execute("CALL palisade_take_over(%s, %s)", [fence, cluster])


def write(connection, *fences, statement=WRITE):
    with connection.transaction():
        for fence in fences:
            connection.execute("SELECT palisade_admit(%s)", [fence])
        connection.execute(statement)


def test_the_readme_protects_a_table_and_its_example_refuses_the_replaced_holder(empty, cluster):
    example, variables = ROOT / "net/python/examples/deposit.py", empty.variables | cluster.variables
    for page in ("../README.md", "fencing/orm.md"):
        assert snippet(page, "fence_at") in example.read_text()
    for _ in ("prepares the database", "finds it prepared"):
        assert "the late write was refused: the fence books@" in shell(f"{sys.executable} {example}", **variables)
        shell(snippet("../README.md", "palisade sql"), **variables)
    assert empty.value("SELECT balance FROM account") == 200
    with refused("PF428"):
        empty.execute("UPDATE account SET balance = 0")


def test_the_page_protects_a_table_and_shows_a_late_write(empty, cluster, tmp_path):
    variables = empty.variables | cluster.variables
    shell(snippet(PAGE, "palisade sql") + snippet("fencing/overview.md", "palisade sql"), **variables)
    (tmp_path / "write.sql").write_text(snippet(PAGE, "getenv"))
    assert "is superseded" in shell(snippet(PAGE, "old="), tmp_path, False, **variables)
    (tmp_path / "write.sql").write_text(snippet(PAGE, "first_time"))
    for _ in range(2):
        assert "superseded" in shell(snippet(PAGE, "old="), tmp_path, False, **variables)
    assert empty.value("SELECT body FROM report") == "new, extended"


def test_the_overviews_proof_passes_only_with_a_check(empty):
    empty.execute(migration("postgres"))
    program = f"""
import contextvars, palisade.testing, psycopg, pytest
db = psycopg.connect(autocommit=True)
load = lambda: db.execute("SELECT body FROM report").fetchone()[0]
def save(body):
    with palisade.lock("db/report", resource="postgres://db/report", fence_at=db):
        db.execute("UPDATE report SET body = %s", [body])
{snippet("fencing/overview.md", "def test_")}
with palisade.testing.Cluster() as cluster, cluster.as_default():
    test_a_late_write_is_refused(cluster)
    exec({snippet("fencing/overview.md", "fence_at") + snippet(PAGE, "remaining")!r})"""
    run = f'{sys.executable} -c "$PROGRAM"'
    shell(run, PROGRAM=program, **empty.variables)
    assert "LockLost" in shell(run, check=False, PROGRAM=program.replace(", fence_at=db", ""), **empty.variables)
    assert empty.value("SELECT body FROM report") == "late"


def test_every_kind_of_write_needs_the_fence_in_its_own_transaction(db):
    db.execute("CREATE TABLE parent AS SELECT 'daily' AS name; ALTER TABLE parent ADD PRIMARY KEY (name)")
    db.execute("ALTER TABLE report ADD owner text DEFAULT 'daily' REFERENCES parent ON DELETE CASCADE")
    take_over(db, "k@1/1", "kk@1/1", "K@1/1")
    admit = "SELECT palisade_admit('k@1/1')"
    for statement in (
        WRITE,
        "INSERT INTO report VALUES ('weekly')",
        "INSERT INTO report VALUES ('daily') ON CONFLICT (name) DO UPDATE SET body = ''",
        "DELETE FROM report",
        "DELETE FROM parent",
        "TRUNCATE report",
        "TRUNCATE parent CASCADE",
    ):
        for before in (
            admit,
            f"BEGIN; {admit}; COMMIT AND CHAIN",
            f"BEGIN; SAVEPOINT s; {admit}; ROLLBACK TO s",
            "BEGIN; SELECT palisade_admit('kk@1/1'), palisade_admit('K@1/1')",
        ):
            db.execute(before)
            with refused("PF428", "needs a fence of the lock k,"):
                db.execute(statement)
            db.execute("ROLLBACK")
        db.execute(f"BEGIN; {admit}; {statement}; ROLLBACK")
    with refused("PF428"), db.connect().cursor().copy("COPY report (name) FROM STDIN") as copy:
        copy.write_row(["copied"])


def test_keys_are_text_and_fences_are_validated(empty):
    one = empty.connect()
    for key in ("a'b\\c", "100%", "a@1/1", "größe ☃", "$$ :x @home", "workers#0", " k"):
        empty.execute(migration("postgres", "--table=report", f"--key={key}"))
        take_over(one, quote(f"{key}@9007199254740993/9007199254740993"))
        write(one, f"{key}@9007199254740993/9007199254740993")
        with refused("PF412", "floor is 9007199254740993.*newer holder"):
            write(one, quote(f"{key}@9007199254740992/1"))
    for bad in (None, "", "7", "k@1", "@1/1", "k@1/2", "k@0/0", "a\nk@1/1", "k@-1/1"):
        with refused("PF400"):
            write(one, bad)
        with refused("PF400"):
            take_over(one, bad)


def test_each_row_needs_the_fence_of_its_own_key(db):
    db.execute("CREATE TABLE orders (id int) PARTITION BY HASH (id)")
    db.execute("CREATE TABLE part PARTITION OF orders FOR VALUES WITH (MODULUS 1, REMAINDER 0)")
    db.execute(snippet(PAGE, "palisade_protect") * 2)
    one = db.connect()
    take_over(one, "order/7@5/5", "order/8@1/1", "order/@1/1")
    write(one, "order/7@5/5", statement="INSERT INTO orders VALUES (7)")
    for statement in ("INSERT INTO part VALUES (8)", "UPDATE orders SET id = 8"):
        with refused("PF428", "lock order/8,.*only order/7"):
            write(one, "order/7@5/5", statement=statement)
    for statement in ("UPDATE orders SET id = 8", "INSERT INTO orders VALUES (NULL)", "TRUNCATE part"):
        with refused("PF428"):
            write(one, "order/8@1/1", "order/@1/1", statement=statement)
    db.execute("ALTER TABLE orders RENAME id TO number")
    write(one, "order/7@5/5", "order/8@1/1", statement="UPDATE orders SET number = 8")
    for arguments in ("'order/%s'", "'order/{id}', 'number'", "''"):
        with refused("PF400"):
            db.execute(f"SELECT palisade_protect('orders', {arguments})")
    db.execute("SELECT palisade_unprotect('orders'); UPDATE orders SET number = 1; TRUNCATE part")


def test_child_tables_are_protected_and_a_date_has_one_spelling(db):
    db.execute('CREATE TABLE "Days" ("the day" date); CREATE TABLE child () INHERITS ("Days")')
    db.execute(migration("postgres", '--table="Days"', "--key=%s", "--column=the day"))
    insert = "SET LOCAL DateStyle = German; INSERT INTO child VALUES ('2026-12-24')"
    take_over(db, "2026-12-24@1/1")
    write(db.connect(), "2026-12-24@1/1", statement=insert)
    with refused("PF428"):
        db.execute(insert)


def test_a_rollout_warns_once_for_each_transaction(empty):
    one, warnings = empty.connect(), []
    one.add_notice_handler(lambda notice: warnings.append(notice.sqlstate))
    empty.execute(migration("postgres", "--table=report", "--key=k", "--warn"))
    write(one, statement=f"{WRITE}; {WRITE}")
    take_over(one, "k@2/2")
    write(one, "k@2/2")
    assert warnings == ["PF428"]
    for state, fence in (("PF412", "k@1/1"), ("PF428", "k@3/3")):
        with refused(state):
            write(one, fence)
    empty.execute(migration("postgres", "--table=report", "--key=k"))
    with refused("PF428"):
        write(one)


def test_writers_may_pass_fences_and_only_the_owner_may_skip_them(db):
    db.execute("GRANT UPDATE (body) ON report TO app; GRANT SELECT ON report TO other")
    db.execute("SELECT palisade_protect('report', 'k')")
    db.execute(migration("postgres"))
    app, unfenced = db.connect("app"), f"SET LOCAL palisade.unfenced = on; {WRITE}"
    palisade.sql.create_tables(app)
    take_over(app, "k@1/1")
    with palisade.fenced(app, "k@1/1") as cursor:
        assert palisade.sql.first_time(cursor, "k@1/1", "report", "one")
        cursor.execute(WRITE)
    with refused("PF428"):
        app.execute("SELECT palisade_first_time('k@1/1', 'report', 'in autocommit mode')")
    with refused("42501"):
        db.connect("other").execute("SELECT palisade_admit('k@9/9')")
    with refused("PF428"):
        write(app, statement=unfenced)
    write(db.connect(), statement=unfenced)


def test_the_floors_of_another_schema_never_count(db, postgres):
    db.execute('CREATE SCHEMA "it\'s mine"; GRANT ALL ON SCHEMA "it\'s mine" TO app; GRANT ALL ON report TO app')
    app = db.connect("app")
    app.execute('SET search_path = "it\'s mine"')
    with refused("PF409", "public already has"):
        palisade.sql.create_tables(app)
    app.execute("CREATE TABLE palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL)")
    app.execute('SET search_path = "it\'s mine", public;' + migration("postgres"))
    take_over(app, "k@1/1")
    with refused("PF428", "needs a fence"):
        write(app, "k@1/1")


@pytest.mark.parametrize("roles", ["owner owner", "app other"])
def test_each_tenant_has_its_own_floors(empty, roles, caplog):
    empty.execute(f"GRANT CREATE ON DATABASE {empty.name} TO app, other; GRANT SELECT ON report TO PUBLIC")
    for epoch, role in zip((2, 1), roles.split(), strict=True):
        tenant = empty.connect(role)
        tenant.execute(f'CREATE SCHEMA "T {epoch}"; SET search_path = "T {epoch}"; CREATE TABLE report (body text)')
        palisade.sql.create_tables(tenant)
        tenant.execute("SELECT palisade_protect('report', 'k'); SET lock_timeout = 1")
        take_over(tenant, f"k@{epoch}/{epoch}", cluster=str(epoch) * 16)
        cursor = empty.stack.enter_context(palisade.fenced(tenant, f"k@{epoch}/{epoch}"))
        cursor.execute("INSERT INTO report VALUES ('new')")
    assert "several schemas" in caplog.text


@pytest.mark.parametrize("grant", ["INSERT ON report", "UPDATE (body) ON report", "DELETE ON report", "UPDATE ON seen"])
def test_two_roles_that_can_write_one_table_cannot_have_two_floors(db, grant):
    db.execute(f"CREATE VIEW seen AS TABLE report; GRANT {grant} TO app; CREATE SCHEMA s; GRANT ALL ON SCHEMA s TO app")
    with refused("PF409", f"can write public.{grant.split()[-1]}"):
        db.connect("app").execute("SET search_path = s;" + migration("postgres"))


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_transactions_of_current_holders_neither_wait_nor_abort(db, level):
    connections = [db.connect() for _ in range(3)]
    take_over(db, "k@1/1")
    db.execute("ANALYZE; SET lock_timeout = 1")
    for fences in ("k@1/1 k@1/1 k@2/1", "a@1/1 b@1/1 c@1/1", "a@2/2 b@2/2 c@2/2"):
        for connection, fence in zip(connections, fences.split(), strict=True):
            take_over(db, fence)
            connection.execute(f"BEGIN ISOLATION LEVEL {level}; SET LOCAL lock_timeout = 1")
            connection.execute("SELECT palisade_admit(%s)", [fence])
        for connection in connections:
            connection.execute("COMMIT")


def test_a_paused_holder_is_named_and_then_disconnected(db):
    old, new, setting = db.connect(), db.connect(), "idle_in_transaction_session_timeout"
    take_over(old, "k@1/1")
    old.execute("BEGIN; SELECT palisade_admit('k@1/1')")
    assert [old.execute(f"SHOW {name}").fetchone()[0] for name in (setting, "lock_timeout")] == ["30s", "0"]
    new.execute("SET lock_timeout = 1")
    with refused("55P03", rf"server process {old.info.backend_pid}\)"):
        take_over(new, "k@2/2")
    for state, fence in (("PF412", "k@1/1"), ("PF428", "k@2/2")):
        with refused(state):
            write(new, fence)
    old.execute(f"SET LOCAL {setting} = 50")
    take_over(db, "k@2/2")
    db.execute("SELECT palisade_unprotect('report')")
    db.execute("BEGIN; SELECT palisade_admit('k@2/2')")
    assert db.value(f"SHOW {setting}") == "0"


def test_no_call_scans_the_keys_even_if_it_was_planned_for_empty_tables(db):
    db.execute("ANALYZE")
    db.execute("BEGIN")
    scans = "SELECT sum(seq_scan) FROM pg_stat_xact_user_tables WHERE relname ~ 'palisade_(floor|holder|term)'"
    before = db.value(scans)
    for epoch in (1, 2):
        fences = f"(SELECT n || '@{epoch}/{epoch}' FROM generate_series(1, 500) n) AS t (fence)"
        db.execute(f"SELECT palisade_raise_floor(fence, '{A}'), palisade_admit(fence) FROM {fences}")
    assert db.value(scans) == before
    assert db.value("SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype <> 'transactionid'") < 100
