"""What the store refuses when Patroni starts, and the recoveries that it must allow."""

import json
import uuid
from unittest.mock import MagicMock

import pytest
from patroni import psycopg
from patroni.config import Config
from patroni.dcs.palisade import _StartCheck

# What a server answers on a replication connection, and to the superuser. None is an error.
PRIMARY = ("off", None)
PRIMARY_BEFORE_14 = (None, True)
CASCADING = ("on", True)
DEMOTED = ("on", False)
DEAD = (None, None)


class Replica:
    """A stopped replica, and its store."""

    def __init__(self, data, cluster, member):
        self.data, self.upstream, self.client = data, PRIMARY, cluster.client()
        scope = uuid.uuid4().hex
        self.config = {"scope": scope, "name": "b", "palisade": {"url": cluster.url}}
        self.store = member("other", scope=scope)
        (data / "standby.signal").touch()
        (data / "postgresql.conf").write_text(f"cluster_name = '{scope}'\nprimary_conninfo = 'host=a port=1'\n")

    def connect(self, replication=None, **_):
        if (answer := self.upstream[0 if replication else 1]) is None:
            raise psycopg.OperationalError
        connection = MagicMock()
        connection.cursor().__enter__().fetchall.return_value = [(answer,)]
        return connection

    def copy(self, key, value):
        self.client.set(self.store.client_path(key), value)

    def problem(self, **cached):
        (self.data / "patroni.dynamic.json").write_text(json.dumps(cached))
        file = self.data / "patroni.yml"
        file.write_text(json.dumps({**self.config, "postgresql": {"data_dir": str(self.data)}}))
        return _StartCheck(Config(str(file))).problem(self.store.get_cluster())


@pytest.fixture
def replica(tmp_path, cluster, member, monkeypatch):
    replica = Replica(tmp_path, cluster, member)
    monkeypatch.setattr(psycopg, "connect", replica.connect)
    return replica


@pytest.mark.parametrize("upstream", [PRIMARY, PRIMARY_BEFORE_14, CASCADING])
def test_a_replica_of_a_running_server_is_refused_until_there_is_a_leader(replica, upstream):
    replica.upstream = upstream
    assert "a:1 running" in replica.problem()
    assert replica.store.attempt_to_acquire_leader()
    assert not replica.problem()


@pytest.mark.parametrize("upstream", [DEMOTED, DEAD])
def test_a_replica_without_a_primary_starts(replica, upstream):
    replica.upstream = upstream
    assert not replica.problem()


def test_only_a_standby_is_refused(replica):
    (replica.data / "standby.signal").rename(replica.data / "recovery.conf")
    assert replica.problem()
    (replica.data / "recovery.conf").unlink()
    assert not replica.problem()


def test_a_copy_under_a_new_scope_starts(replica):
    replica.config["scope"] = "copy"
    assert not replica.problem()


def test_a_paused_replica_starts_unless_the_store_ends_the_pause(replica):
    assert not replica.problem(pause=True)
    replica.copy("config", '{"ttl": 30}')
    assert replica.problem(pause=True)


def test_a_standby_cluster_starts_even_while_it_is_being_promoted(replica):
    replica.copy("config", '{"ttl": 30}')
    assert not replica.problem(standby_cluster={"host": "a"})


def test_a_replica_starts_if_patroni_can_ask_another_member(replica):
    replica.copy("failsafe", '{"a": "http://a/patroni"}')
    assert replica.problem()
    assert not replica.problem(failsafe_mode=True)
    assert replica.store.touch_member({"state": "running"})
    assert not replica.problem()


@pytest.mark.parametrize(("key", "value"), [("leader", "a"), ("members/b", "{}")])
def test_copied_keys_are_refused_until_they_are_removed(replica, key, value):
    replica.copy(key, value)
    assert "was copied" in replica.problem(pause=True)
    assert replica.store.delete_cluster()
    assert not replica.problem(pause=True)


def test_a_second_store_is_refused_unless_the_cluster_already_runs_on_palisade(replica):
    replica.config["etcd3"] = {"host": "unused"}
    assert "both `etcd3` and `palisade`" in replica.problem(pause=True)
    replica.copy("config", '{"pause": true}')
    assert not replica.problem()
