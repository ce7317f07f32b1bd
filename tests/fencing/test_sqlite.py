"""The page on SQLite, on new tables and on those of the first release."""

import pytest

from servers import find, shell, snippet

PAGE = "fencing/sqlite.md"
STRICT = """
CREATE TABLE palisade_floor (key TEXT PRIMARY KEY, floor INTEGER NOT NULL) STRICT;
CREATE TABLE palisade_operation (
    resource TEXT, id TEXT, epoch INTEGER NOT NULL, done_at TEXT NOT NULL DEFAULT current_timestamp,
    PRIMARY KEY (resource, id)) STRICT;"""


@pytest.mark.parametrize("tables", ["", STRICT], ids=["new", "strict"])
def test_only_a_current_fence_writes(tmp_path, tables):
    def sql(text):
        return shell(f'{find("sqlite3")} -bail reports.db <<<"$SQL"', tmp_path, SQL=text).strip()

    def write(fence, statements):
        script = snippet(PAGE, "BEGIN").replace("UPDATE report SET body = 'new' WHERE name = 'daily';", statements)
        return shell(script, tmp_path, False, PALISADE_FENCE=fence)

    sql(snippet("fencing/postgres.md", "CREATE TABLE report") + tables)
    set_up, once = snippet(PAGE, "palisade sql"), snippet(PAGE, "changes()")
    shell(set_up * 2, tmp_path)
    for fence in ("it's@1/2@11/10", "it's@1/2@10/10", "other@1/1"):
        assert write(fence, once) == ""
    if tables:
        sql("CREATE VIEW own AS SELECT floor FROM palisade_floor")
        sql(snippet("../CHANGELOG.md", "strict_floor"))
        shell(set_up, tmp_path)
        assert "STRICT" not in sql(".schema") and sql("SELECT max(floor) FROM own") == "10"
        assert write("other@1/1", once) == ""
    assert "superseded" in write("it's@1/2@9/9", "DELETE FROM report;")
    for bad in ("", "k", "k@1", "@1/1", "k@1/2", "k@0/0", "k@2/1/1", "%C3%BC%401/1"):
        assert "invalid fence" in write(bad, "DELETE FROM report;")
    assert "superseded" in write("other@1/1", "INSERT INTO palisade_admit VALUES ('it''s@1/2', 9, 9);")
    assert sql("SELECT body FROM report") == "old, extended"
