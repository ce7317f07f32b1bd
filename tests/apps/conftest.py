import functools
import importlib
import json
from contextlib import ExitStack, contextmanager

import pytest
from servers import Cluster, Postgres, migration, shell, until

from collector import Collector
from instances import Instance


class Site:
    """A cluster, a protected database and a collector of telemetry."""

    def __init__(self, stack, postgres, build):
        self.stack, self.build = stack, build
        self.cluster, self.collector, self.db = Cluster(stack, 3), Collector(stack), postgres.create(stack)
        self.db.execute("CREATE TABLE entries (account text, amount int); CREATE TABLE reports (day text)")
        self.db.execute(migration("postgres", "--table=entries", "--key=account/%s", "--column=account"))
        self.db.execute(migration("postgres", "--table=reports", "--key=report"))

    def start(self, name, ttl=30):
        variables = self.cluster.variables | self.db.variables | {"LOCK_TTL": str(ttl)}
        variables |= {"OTEL_EXPORTER_OTLP_ENDPOINT": self.collector.url, "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf"}
        return Instance(self.stack, self.build(name)[1], variables | {"OTEL_LOGS_EXPORTER": "none"})

    def ask(self, command):
        """The lines of a command's JSON."""
        said = shell(f"palisade --json {command} 2>/dev/null", check=False, **self.cluster.variables)
        return [json.loads(line) for line in said.splitlines()]

    def claims(self, key):
        """The numbers of the key's holders and waiters."""
        return next(((it["holding"], it["waiting"]) for it in self.ask("locks") if it["key"] == key), (0, 0))

    @contextmanager
    def slow_holder(self, instance, account, trace=None):
        """Makes a request hold the account's lock until the block ends, and yields the future of that request."""
        blocker = self.db.connect()
        with blocker.transaction():
            blocker.execute("LOCK TABLE entries IN SHARE MODE")
            request = instance.book(account, trace=trace)
            blocked = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'entries'::regclass"
            until(lambda: request.done() or self.db.value(blocked))
            assert not request.done(), request.result()
            yield request


@pytest.fixture(scope="session")
def postgres():
    with Postgres() as server:
        yield server


@pytest.fixture(scope="session")
def build(tmp_path_factory):
    """Returns the folder in which an application is built, and the command that starts the application."""

    @functools.cache
    def build(name):
        folder = tmp_path_factory.mktemp(name)
        return folder, importlib.import_module(f"app_{name}").build(folder)

    return build


@pytest.fixture(params=["fastapi", "express", "nethttp", "spring", "axum"])
def app(request):
    return request.param


@pytest.fixture
def site(postgres, build):
    with ExitStack() as stack:
        yield Site(stack, postgres, build)
