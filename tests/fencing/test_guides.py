"""The fenced write of each guide. Those for Python and Node run in the tests of those libraries."""

import sys

import pytest

from servers import migration, shell, snippet

JAVA = "java -XX:TieredStopAtLevel=1 -cp 'classes:jars/*'"
APPLICATION = """package guide;

import jakarta.persistence.*;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.support.TransactionTemplate;
import palisade.FenceAt;
import palisade.spring.*;

@org.springframework.boot.autoconfigure.SpringBootApplication
public class Main {
    public static void main(String[] args) {
        try (var context = org.springframework.boot.SpringApplication.run(Main.class, args)) {
            var reports = context.getBean(Reports.class);
            if (context.getEnvironment().containsProperty("transactional")) {
                reports.transactions().executeWithoutResult(status -> reports.append("new"));
            } else {
                reports.append("new");
            }
        }
    }
}
"""
GUIDES = {
    "go": 'mkdir -p guide; echo "$CODE" >guide/main.go; go run ./guide',
    "java": f'echo "$CODE" >Publish.java; {JAVA} Publish.java "$JDBC_URL"',
    "rust": '[[ "$(cat guide.rs; echo .)" = *"$CODE." ]]; examples/fencing_guide',
    "spring": f"""echo "$APPLICATION$CODE" >Main.java; javac -proc:none -cp 'classes:jars/*' -d classes Main.java
        {JAVA} guide.Main "--spring.datasource.url=$JDBC_URL" """,
}


def prepare(guide, database, cluster):
    """Returns the key of the guide's lock, and the variables for its script."""
    key = "spring/lock/report" if guide == "spring" else "db/report"
    database.execute("UPDATE report SET body = ''")
    database.execute(migration("postgres", "--table=report", f"--key={key}"))
    variables = {"CODE": snippet(f"clients/{guide}.md", "palisade_admit"), "APPLICATION": APPLICATION}
    return key, variables | database.variables | cluster.variables


@pytest.mark.parametrize("guide", GUIDES)
def test_it_writes_until_it_is_superseded(guide, empty, cluster, project):
    key, variables = prepare(guide, empty, cluster)
    shell(GUIDES[guide], project, **variables)
    assert empty.value("SELECT body FROM report") == "new"
    assert empty.value("SELECT id FROM palisade_cluster") == cluster.id()
    newer = f"{key}@{2**62}/{2**62}"
    empty.execute(f"CALL palisade_take_over('{newer}', '{cluster.id()}')")
    empty.execute(f"SELECT palisade_admit('{newer}'); UPDATE report SET body = 'newer'")
    assert "is superseded" in shell(GUIDES[guide], project, False, **variables)
    assert empty.value("SELECT body FROM report") == "newer"


def test_springs_takeover_fails_inside_a_transaction(empty, cluster, project):
    _, variables = prepare("spring", empty, cluster)
    assert "a transaction is already open" in shell(GUIDES["spring"] + "--transactional", project, False, **variables)
    assert empty.value("SELECT body FROM report") == ""


def test_springs_takeover_works_with_a_pool_without_autocommit(empty, cluster, project):
    _, variables = prepare("spring", empty, cluster)
    shell(GUIDES["spring"] + "--spring.datasource.hikari.auto-commit=false", project, **variables)
    assert empty.value("SELECT body FROM report") == "new"


def test_the_python_guides_watch_sees_a_key_and_its_change(cluster):
    program = "import palisade\n" + snippet("clients/python.md", "palisade.watch")
    said = shell(f'{sys.executable} -c "$PROGRAM"', PROGRAM=program, **cluster.variables)
    assert said == "flags/beta is on\nflags/beta was deleted\n"
