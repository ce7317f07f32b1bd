"""The fixtures of the tests that call the store as Patroni calls it."""

import uuid

import pytest
from members import TTL
from palisade import manual
from palisade.testing import Cluster
from patroni.dcs import get_dcs
from support import PATIENCE


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster, cluster.as_default():
        yield cluster


@pytest.fixture
def member(cluster):
    """Makes the store of a member. With a TTL of five minutes, whatever is freed during a test was deleted."""
    scope, stores = uuid.uuid4().hex, []

    def member(name, section=None, **settings):
        defaults = {"scope": scope, "name": name, "ttl": TTL, "retry_timeout": PATIENCE}
        stores.append(get_dcs({**defaults, "palisade": dict(section or {"url": cluster.url}), **settings}))
        return stores[-1]

    yield member
    for store in stores:
        store._reloaded.set()
        store._client.close()


@pytest.fixture
def before_write(monkeypatch):
    """A decorator that calls a function with the writer's session, just before the next write of a key."""
    write, actions = manual.Session.write, {}

    def delayed(session, **arguments):
        for key in actions.keys() & {*arguments.get("set", ()), *arguments.get("ephemeral", ())}:
            actions.pop(key)(session)
        return write(session, **arguments)

    monkeypatch.setattr(manual.Session, "write", delayed)
    yield lambda key: lambda action: actions.update({key: action})
    assert not actions, "the write never came"
