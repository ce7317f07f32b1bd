import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest

from servers import ROOT, Cluster, Postgres, find, migration, snippet

pytest_plugins = ["shops"]


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture(scope="session")
def postgres():
    with Postgres() as server:
        yield server


@pytest.fixture
def empty(postgres, stack):
    """A database with the manual's table, and nothing of Palisade."""
    database = postgres.create(stack)
    database.execute(snippet("fencing/postgres.md", "CREATE TABLE report"))
    return database


@pytest.fixture
def db(empty):
    """The same database, with the table protected by the lock `k`."""
    empty.execute(migration("postgres", "--table=report", "--key=k"))
    return empty


@pytest.fixture
def cluster(stack):
    return Cluster(stack, 1)


@pytest.fixture(scope="session")
def project(tmp_path_factory):
    """A copy of workers/, with the drivers and Palisade's libraries for all languages."""
    folder = shutil.copytree(ROOT / "tests/fencing/workers", tmp_path_factory.mktemp("project") / "workers")
    examples = os.environ.get("PALISADE_TEST_EXAMPLES") or pytest.skip("PALISADE_TEST_EXAMPLES is not set")
    (folder / "examples").symlink_to(examples)
    (folder / "package.json").write_text("{}")
    libraries = [*ROOT.glob("net/java/src/main/java/palisade/*.java"), *ROOT.glob("net/spring/src/main/**/*.java")]
    sources = [*folder.glob("*.java"), *libraries]
    for program, *arguments in (
        ["npm", "install", "--prefer-offline", "--no-audit", "--no-fund", "pg@8.23.1"],
        ["go", "mod", "edit", f"-replace=palisade.invalid/palisade={ROOT}/net/go"],
        ["go", "build", "-o", "go-worker"],
        ["mvn", "-B", "-q", "dependency:copy-dependencies", "-DoutputDirectory=jars"],
        ["javac", "-parameters", "-proc:none", "-cp", "jars/*", "-d", "classes", *sources],
    ):
        subprocess.run([find(program), *arguments], cwd=folder, check=True)
    # Only the compiler needs these, and the one of Boot 4 does not start on Boot 3.
    for jar in [*folder.glob("jars/spring-boot-actuator-*"), *folder.glob("jars/spring-boot-health-*")]:
        jar.unlink()
    (folder / "node_modules/palisade-client").symlink_to(ROOT)
    shutil.copytree(ROOT / "net/spring/src/main/resources", folder / "classes", dirs_exist_ok=True)
    return folder
