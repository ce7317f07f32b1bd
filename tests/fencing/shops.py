"""A database of each kind for the tests of `fence_at`, with one interface."""

from contextlib import closing

import pytest

from servers import Mysql, shell

ON_MYSQL = [pytest.param(kind, marks=pytest.mark.mysql) for kind in ("mariadb", "mysql")]
KINDS = ["postgres", *ON_MYSQL]


class PostgresShop:
    kind, driver, async_driver = "postgres", "psycopg", "asyncpg"
    cluster, TAKE_OVER = "0123456789abcdef", "CALL palisade_take_over('{}', '{}')"

    def __init__(self, server, stack):
        self.db = server.create(stack)
        self.client, self.variables = f"psql -Xq -v ON_ERROR_STOP=1 {self.db.url}", self.db.variables
        self.django = {"ENGINE": "django.db.backends.postgresql", "NAME": self.db.name}
        server.administer("ALTER USER owner CREATEDB")

    def url(self, driver=None):
        return self.db.url.replace("postgresql", f"postgresql+{driver or self.driver}")

    def run(self, statement):
        cursor = self.db.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None

    def take_over(self, key, epoch=2**62):
        """By default, the epoch is above that of every real grant."""
        self.run(self.TAKE_OVER.format(f"{key}@{epoch}/{epoch}", self.cluster))

    def protect(self, *options):
        shell(f"palisade sql {self.kind} {' '.join(options)} | {self.client}")


class MysqlShop(PostgresShop):
    kind, driver, async_driver, variables = "mysql", "pymysql", "aiomysql", {}
    TAKE_OVER = "CALL palisade_take_over('{} {}')"

    def __init__(self, server, stack):
        self.server, self.name, self.socket = server, server.create(""), f"{server.folder}/socket"
        self.client = f"{server.client} {self.name}"
        self.django = {"ENGINE": "django.db.backends.mysql", "NAME": self.name, "USER": "root", "HOST": self.socket}

    def url(self, driver=None):
        return f"mysql+{driver or self.driver}://root@/{self.name}?unix_socket={self.socket}"

    def run(self, statement):
        with closing(self.server.connect(database=self.name, autocommit=True)) as db, db.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None


@pytest.fixture(scope="module", params=KINDS)
def server(request):
    if request.param == "postgres":
        yield request.getfixturevalue("postgres")
    else:
        with Mysql(request.param) as server:
            yield server


@pytest.fixture
def shop(server, stack):
    return (MysqlShop if isinstance(server, Mysql) else PostgresShop)(server, stack)
