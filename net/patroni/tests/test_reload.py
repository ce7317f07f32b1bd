"""New URLs, credentials and clusters for a running store."""

import json
import logging
import os
import shutil
import socket
import threading
from urllib.parse import urlsplit
from urllib.request import urlopen

import palisade
import pytest
from members import HOUR, TTL, renew
from palisade.testing import Cluster
from stores import PALISADE, Palisade
from support import PATIENCE, until

ADOPTED = "now using the new"


@pytest.fixture
def reload(caplog):
    """Reloads a store, and waits until it has logged the outcome."""
    caplog.set_level(logging.INFO)

    def reload(store, section, outcome=ADOPTED, retry_timeout=PATIENCE):
        caplog.clear()
        store.reload_config({"ttl": TTL, "loop_wait": 0.1, "retry_timeout": retry_timeout, "palisade": section})
        until(lambda: outcome in caplog.text)

    return reload


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    cluster = Palisade(tmp_path_factory.mktemp("secured") / "cluster")
    lines = [cluster.run(PALISADE, "certs", "token", name, name) for name in ("old", "new")]
    (cluster.folder / "tokens").write_text("".join(lines))
    with cluster:
        yield cluster


@pytest.fixture(scope="module")
def other(tmp_path_factory):
    """The pinned section of a second cluster. A temporary cluster would have the same ID as the first."""
    with Palisade(tmp_path_factory.mktemp("other") / "cluster") as cluster:
        pin = json.loads(cluster.ctl("--json", "status").splitlines()[0])["cluster"]
        yield {"url": cluster.urls, "authorities": cluster.ca, "token": cluster.add_token("patroni"), "cluster_id": pin}


def allow(cluster, **permissions):
    rules = (
        f'[[allow]]\nwho = ["token:{who}"]\nmay = {may.split()}\nkeys = ["/"]\n' for who, may in permissions.items()
    )
    (cluster.folder / "access.toml").write_text("".join(rules))
    cluster.ctl("access", "apply", "access.toml")


def login(cluster, name, option="token_file"):
    file = cluster.folder / name
    return {"url": cluster.urls, "authorities": cluster.ca, option: file.read_text() if option == "token" else file}


def pinned(cluster):
    with urlopen(f"{cluster.url}/v1/cluster/id", b"{}", PATIENCE) as response:
        return {"url": cluster.url, "cluster_id": response.headers["Palisade-Cluster"]}


def lead(store):
    assert store.initialize(sysid="17") and store.take_leader() and store.touch_member({}) and renew(store)
    return store


def creations(store):
    """Runs a cycle of the leader. The result changes if one of its keys was absent since the last call."""
    assert renew(store) and store.touch_member({}) and store.set_history_value("[]")
    return {item.key: item.created for item in store._client.list_items(store.client_path(""))}


@pytest.mark.parametrize("option", ["token", "token_file"])
@pytest.mark.parametrize("old_permissions", ["put read", "lock"])
def test_a_reload_takes_a_new_token_without_a_gap(member, secured, reload, option, old_permissions):
    allow(secured, old="put read")
    a = lead(member("a", login(secured, "old", option)))
    before = creations(a)
    allow(secured, old=old_permissions, new="put read")
    reload(a, login(secured, "new", option))
    allow(secured, new="put read")
    assert creations(a) == before


def test_a_token_that_cannot_write_is_used_only_once_it_can(member, secured, reload):
    allow(secured, old="put read", new="read")
    a = lead(member("a", login(secured, "old")))
    before = creations(a)
    reload(a, login(secured, "new"), "cannot use the new")
    assert creations(a) == before
    allow(secured, new="put read")
    assert creations(a) == before


def test_an_invalid_section_withdraws_the_section_that_is_being_tried(member, secured, reload, caplog):
    allow(secured, old="put read", new="read")
    a, earlier = lead(member("a", login(secured, "old"))), set(threading.enumerate())
    reload(a, login(secured, "new"), "cannot use the new")
    (trial,) = (thread for thread in set(threading.enumerate()) - earlier if thread.name == "palisade-reload")
    reload(a, {**login(secured, "old"), "tokn": "x"}, "ignoring the invalid")
    allow(secured, old="put read", new="put read")
    until(lambda: not trial.is_alive())
    assert ADOPTED not in caplog.text


@pytest.mark.parametrize("is_writing", [False, True])
def test_a_token_file_can_get_another_name_without_a_reload(member, secured, before_write, is_writing):
    allow(secured, old="put read", new="put read")
    file, new = (shutil.copy(secured.folder / name, secured.folder / f"{name}.copy") for name in ("old", "new"))
    a = lead(member("a", login(secured, file)))
    before = creations(a)
    if is_writing:
        before_write(a.history_path)(lambda _: os.replace(new, file))
        a.set_history_value("[]")
    else:
        os.replace(new, file)
    assert creations(a) == before


def test_a_reload_takes_a_new_ca_file(member, secured, reload):
    allow(secured, old="put read")
    secured.run(PALISADE, "certs", "init", "former")
    a = member("a", {**login(secured, "old"), "authorities": secured.folder / "former/ca.crt"})
    assert not a.take_leader()
    reload(a, login(secured, "old"))
    assert a.take_leader()


def test_a_reload_takes_new_urls_and_the_watch_goes_on(member, cluster, reload):
    a, b = lead(member("a")), member("b")
    assert b.touch_member({})
    before = creations(a)
    reload(a, {"url": f"localhost:{urlsplit(cluster.url).port}"})
    assert creations(a) == before
    a.watch(None, 0)
    until(lambda: b.set_config_value(f'{{"n":"{os.urandom(8).hex()}"}}') and a.watch(None, 0.1))


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        (None, "the section is missing"),
        ({"tokn": "x"}, "unknown option palisade.tokn"),
        ({"url": "ftp://127.0.0.1"}, "invalid URL"),
        ({"token": 17}, "put it in quotes"),
        ({"token_file": "/no/such/file"}, "/no/such/file"),
        ({"cluster_id": "0123456789abcdef"}, "cannot use the new"),
    ],
)
def test_an_invalid_reload_keeps_the_connection(member, cluster, reload, change, cause):
    a = lead(member("a"))
    before = a.get_cluster().leader
    reload(a, change and {"url": cluster.url, **change}, cause)
    assert renew(a) and a.get_cluster().leader == before


def test_a_silent_url_holds_up_neither_the_leader_nor_the_next_reload(member, cluster, reload):
    a = lead(member("a"))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        reload(a, {"url": f"127.0.0.1:{silent.getsockname()[1]}"}, "", retry_timeout=HOUR)
        assert renew(a)
        reload(a, pinned(cluster))


def test_a_reload_leaves_a_cluster_that_is_gone(member, other, reload):
    with Cluster() as lost:
        a = lead(member("a", pinned(lost)))
        assert member("b", pinned(lost)).touch_member({})
    reload(a, other, retry_timeout=3)
    a.set_retry_timeout(PATIENCE)
    with palisade.Client(**other) as client:
        assert a.attempt_to_acquire_leader() and client.get(a.leader_path) == "a"


def test_a_member_leaves_the_others_only_with_a_cluster_id_and_a_pause(member, other, reload):
    a, b = lead(member("a")), member("b")
    assert b.get_cluster().leader
    reload(b, {name: value for name, value in other.items() if name != "cluster_id"}, "does not have this database")
    reload(b, other, "the other members use another cluster")
    assert not b.attempt_to_acquire_leader()
    assert a.set_config_value('{"pause":true}')
    reload(b, other)
    assert b.get_cluster().is_empty()


def test_a_reload_never_joins_another_database(member, other, reload):
    assert member("stranger", other).initialize(sysid="18")
    reload(lead(member("a")), other, "does not have this database")
