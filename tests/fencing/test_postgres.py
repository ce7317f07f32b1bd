"""What a protected table accepts and refuses. No role here is a superuser."""

import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

import palisade
import psycopg
import pytest

from servers import ROOT, migration, shell, snippet

RELEASED = Path(__file__).with_name("released.sql").read_text()
PAGE = "fencing/postgres.md"
WRITE = "UPDATE report SET body = 'new'"


@contextmanager
def refused(state, words=None):
    with pytest.raises(psycopg.Error, match=words) as caught:
        yield
    assert caught.value.sqlstate == state, caught.value


def write(connection, *fences, statement=WRITE):
    with connection.transaction():
        for fence in fences:
            connection.execute("SELECT palisade_admit(%s)", [fence])
        connection.execute(statement)


def test_the_readme_protects_a_table_and_its_example_refuses_the_replaced_holder(empty, cluster):
    example, variables = ROOT / "net/python/examples/deposit.py", empty.variables | cluster.variables
    for page in ("../README.md", "fencing/sqlalchemy.md"):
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
    assert "the fence db/report@1/1 is superseded" in shell(snippet(PAGE, "old="), tmp_path, False, **variables)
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
    exec({snippet("fencing/overview.md", "fence_at") + snippet("fencing/overview.md", "remaining")!r})"""
    run = f'{sys.executable} -c "$PROGRAM"'
    shell(run, PROGRAM=program, **empty.variables)
    assert "LockLost" in shell(run, check=False, PROGRAM=program.replace(", fence_at=db", ""), **empty.variables)
    assert empty.value("SELECT body FROM report") == "late"


def test_every_kind_of_write_needs_the_fence_in_its_own_transaction(db):
    db.execute("CREATE TABLE parent AS SELECT 'daily' AS name; ALTER TABLE parent ADD PRIMARY KEY (name)")
    db.execute("ALTER TABLE report ADD owner text DEFAULT 'daily' REFERENCES parent ON DELETE CASCADE")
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
    for key in ("a'b\\c", "100%", "a@1/1", "größe ☃", "$$ :x @home", "workers#0"):
        empty.execute(migration("postgres", "--table=report", f"--key={key}"))
        write(one, f"{key}@9007199254740993/9007199254740993")
        with refused("PF412", "floor is 9007199254740993.*newer holder.*created again"):
            write(one, quote(f"{key}@9007199254740992/1"))
    for bad in (None, "", "7", "k@1", "@1/1", "k@1/2", "k@0/0", "a\nk@1/1", "k@-1/1"):
        with refused("PF400"):
            write(one, bad)


def test_each_row_needs_the_fence_of_its_own_key(db):
    db.execute("CREATE TABLE orders (id int) PARTITION BY HASH (id)")
    db.execute("CREATE TABLE part PARTITION OF orders FOR VALUES WITH (MODULUS 1, REMAINDER 0)")
    db.execute(snippet(PAGE, "palisade_protect") * 2)
    one = db.connect()
    for fence in ("order/7@5/5", "order/8@1/1", "order/@1/1"):
        one.execute("CALL palisade_take_over(%s)", [fence])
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
    write(db.connect(), "2026-12-24@1/1", statement=insert)
    with refused("PF428"):
        db.execute(insert)


def test_a_rollout_warns_once_for_each_transaction(db):
    one, warnings = db.connect(), []
    one.add_notice_handler(lambda notice: warnings.append(notice.sqlstate))
    db.execute(migration("postgres", "--table=report", "--key=k", "--warn"))
    write(one, statement=f"{WRITE}; {WRITE}")
    write(one, "k@2/2")
    assert warnings == ["PF428"]
    db.execute(migration("postgres", "--table=report", "--key=k"))
    with refused("PF428"):
        write(one)
    with refused("PF412"):
        write(one, "k@1/1")


def test_writers_may_pass_fences_and_only_the_owner_may_skip_them(db):
    db.execute("GRANT UPDATE (body) ON report TO app; GRANT SELECT ON report TO other")
    db.execute("SELECT palisade_protect('report', 'k')")
    db.execute(migration("postgres"))
    app, unfenced = db.connect("app"), f"SET LOCAL palisade.unfenced = on; {WRITE}"
    palisade.sql.create_tables(app)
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
    app.execute(RELEASED + 'SET search_path = "it\'s mine", public')
    for _ in ("only the tables", "the whole migration"):
        with refused("PF428"), palisade.fenced(app, "k@1/1") as cursor:
            cursor.execute(WRITE)
        app.execute(migration("postgres"))


@pytest.mark.parametrize("roles", ["owner owner", "app other"])
def test_each_tenant_has_its_own_floors(empty, roles, caplog):
    empty.execute(f"GRANT CREATE ON DATABASE {empty.name} TO app, other; GRANT SELECT ON report TO PUBLIC")
    for epoch, role in zip((2, 1), roles.split()):
        tenant = empty.connect(role)
        tenant.execute(f'CREATE SCHEMA "T {epoch}"; SET search_path = "T {epoch}"; CREATE TABLE report (body text)')
        palisade.sql.create_tables(tenant)
        tenant.execute("SELECT palisade_protect('report', 'k'); SET lock_timeout = 1")
        cursor = empty.stack.enter_context(palisade.fenced(tenant, f"k@{epoch}/{epoch}"))
        cursor.execute("INSERT INTO report VALUES ('new')")
    assert "several schemas" in caplog.text


@pytest.mark.parametrize("grant", ["INSERT ON report", "UPDATE (body) ON report", "DELETE ON report", "UPDATE ON seen"])
def test_two_roles_that_can_write_one_table_cannot_have_two_floors(db, grant):
    db.execute(f"CREATE VIEW seen AS TABLE report; GRANT {grant} TO app; CREATE SCHEMA s; GRANT ALL ON SCHEMA s TO app")
    with refused("PF409", f"can write public.{grant.split()[-1]}"):
        db.connect("app").execute("SET search_path = s;" + migration("postgres"))


def test_an_upgrade_of_the_library_alone_keeps_the_blocks_of_one_holder_in_order(empty):
    empty.execute(RELEASED)
    one, two = empty.connect(), empty.connect()
    two.execute("SET lock_timeout = 1")
    palisade.sql.create_tables(one)
    for _ in ("raises the floor", "keeps the floor"):
        with palisade.fenced(one, "k@1/1"), refused("55P03"), palisade.fenced(two, "k@1/1"):
            pass
    empty.execute(migration("postgres"))
    write(one, "k@2/2")
    with palisade.fenced(one, "k@2/2"), palisade.fenced(two, "k@2/2") as cursor:
        cursor.execute(WRITE)


@pytest.mark.parametrize("order", ["old new", "new old", "new"])
def test_released_functions_and_floors_keep_working(empty, order):
    one, released = empty.connect(), "SELECT palisade_admit('k', {0}, {0});" + WRITE
    for set_up in order.split():
        empty.execute(RELEASED if set_up == "old" else migration("postgres", "--table=report", "--key=k"))
        write(one, statement=released.format(5))
    with refused("PF412"):
        write(one, "k@4/4")
    write(one, "k@6/6")
    with refused("PF412"):
        write(one, statement=released.format(5))
    for reset in ("TRUNCATE", "DELETE FROM"):
        empty.execute(f"{reset} palisade_floor")
        write(one, "k@1/1", "k@2/2")


def test_a_role_that_may_only_write_the_released_tables_keeps_writing(empty):
    empty.execute(RELEASED + "GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO app")
    app = empty.connect("app")
    for operation in "12":
        palisade.sql.create_tables(app)
        with palisade.fenced(app, "k@1/1") as cursor:
            assert palisade.sql.first_time(cursor, "k@1/1", "report", operation)
        empty.execute(migration("postgres"))


@pytest.mark.parametrize("level", ["read committed", "repeatable read", "serializable"])
def test_transactions_of_current_holders_neither_wait_nor_abort(db, level):
    connections = [db.connect() for _ in range(3)]
    db.execute("SELECT palisade_admit('k@1/1'); ANALYZE")
    for fences in ("k@1/1 k@1/1 k@2/1", "a@1/1 b@1/1 c@1/1", "a@2/2 b@2/2 c@2/2"):
        for connection, fence in zip(connections, fences.split()):
            connection.execute(f"BEGIN ISOLATION LEVEL {level}; SET LOCAL lock_timeout = 1")
            connection.execute("SELECT palisade_admit(%s)", [fence])
        for connection in connections:
            connection.execute("COMMIT")


def test_a_paused_holder_is_named_and_then_disconnected(db):
    old, new, setting = db.connect(), db.connect(), "idle_in_transaction_session_timeout"
    old.execute("BEGIN; SELECT palisade_admit('k@1/1')")
    assert [old.execute(f"SHOW {name}").fetchone()[0] for name in (setting, "lock_timeout")] == ["30s", "0"]
    with refused("55P03", rf"server process {old.info.backend_pid}\)"):
        write(new, statement="SET LOCAL lock_timeout = 1; SELECT palisade_admit('k@2/2')")
    old.execute(f"SET LOCAL {setting} = 50; SELECT palisade_admit('k@1/1')")
    write(new, "k@2/2")
    db.execute("SELECT palisade_unprotect('report')")
    db.execute("BEGIN; SELECT palisade_admit('k@2/2')")
    assert db.value(f"SHOW {setting}") == "0"


def test_many_keys_in_one_transaction_take_few_locks(db):
    db.execute("BEGIN; SELECT palisade_admit('order/' || n || '@1/1') FROM generate_series(1, 1000) n")
    assert db.value("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'") < 250


def test_a_dump_keeps_the_protection(db, postgres, stack):
    write(db.connect(), "k@2/2", "k@2/2")
    copy = postgres.create(stack)
    shell(f"pg_dump {db.url} | psql -Xv ON_ERROR_STOP=1 {copy.url}")
    for state, fences in (("PF428", []), ("PF412", ["k@1/1"])):
        with refused(state):
            write(copy.connect(), *fences)
    write(copy.connect(), "k@2/2")
