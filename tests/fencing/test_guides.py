"""The fenced write of each guide. Those for Python and Node run in the tests of those libraries."""

import sys

import pytest

from servers import migration, shell, snippet

JAVA = "java -XX:TieredStopAtLevel=1 -cp 'classes:jars/*'"
APPLICATION = """
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Service;
import org.springframework.transaction.support.TransactionTemplate;
import palisade.spring.*;

@org.springframework.boot.autoconfigure.EnableAutoConfiguration
@org.springframework.context.annotation.Import(Reports.class)
public class Main {
    public static void main(String[] args) {
        try (var context = org.springframework.boot.SpringApplication.run(Main.class, args)) {
            context.getBean(Reports.class).publish("new");
        }
    }
}
"""
GUIDES = {
    "go": 'mkdir -p guide; echo "$CODE" >guide/main.go; go run ./guide',
    "java": f'echo "$CODE" >Publish.java; {JAVA} Publish.java "$JDBC_URL"',
    "rust": '[[ "$(cat guide.rs; echo .)" = *"$CODE." ]]; examples/fencing_guide',
    "spring": f"""echo "$APPLICATION$CODE" >Main.java; javac -proc:none -cp 'classes:jars/*' -d classes Main.java
        {JAVA} Main "--spring.datasource.url=$JDBC_URL" """,
}


@pytest.mark.parametrize("guide", GUIDES)
def test_it_writes_until_it_is_superseded(guide, empty, cluster, project):
    key = "spring/lock/report" if guide == "spring" else "db/report"
    empty.execute(migration("postgres", "--table=report", f"--key={key}"))
    variables = {"CODE": snippet(f"clients/{guide}.md", "palisade_admit"), "APPLICATION": APPLICATION}
    variables |= empty.variables | cluster.variables
    shell(GUIDES[guide], project, **variables)
    assert empty.value("SELECT body FROM report") == "new"
    empty.execute(f"SELECT palisade_admit('{key}@9/9'); UPDATE report SET body = 'newer'")
    assert "is superseded" in shell(GUIDES[guide], project, False, **variables)
    assert empty.value("SELECT body FROM report") == "newer"


def test_the_python_guides_watch_sees_a_key_and_its_change(cluster):
    program = "import palisade\n" + snippet("clients/python.md", "palisade.watch")
    said = shell(f'{sys.executable} -c "$PROGRAM"', PROGRAM=program, **cluster.variables)
    assert said == "flags/beta is on\nflags/beta was deleted\n"
