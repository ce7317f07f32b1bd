"""The store, called as Patroni calls it."""

import json
import re
import socket
import subprocess
from pathlib import Path

import palisade
import pytest
import yaml
from members import HOUR, TTL, evict, renew, write_sync
from patroni.exceptions import DCSError, PatroniFatalException
from support import until


def test_only_one_member_leads_until_it_gives_up(member):
    a, b = member("a"), member("b")
    assert a.attempt_to_acquire_leader()
    assert not b.attempt_to_acquire_leader()
    assert not b.take_leader()
    assert not renew(b)
    assert not b.delete_leader(b.get_cluster().leader)
    assert renew(a)
    assert a.delete_leader(a.get_cluster().leader)
    assert b.attempt_to_acquire_leader()
    assert a.get_cluster().leader.name == "b"


def test_no_call_but_the_renewal_keeps_the_leader_key(member):
    a = member("a", ttl=3)
    # On a busy machine a short session can end before its first write.
    until(a.take_leader)

    def everything_else():
        a.touch_member({"state": "running"})
        a.set_config_value("{}")
        a.set_history_value("[]")
        return a.get_cluster().is_unlocked()

    until(everything_else)


def test_a_restarted_leader_keeps_its_keys_without_a_gap(member):
    before = member("a")
    assert before.attempt_to_acquire_leader() and before.touch_member({"state": "running"})
    old = before.get_cluster().leader
    after = member("a")
    with palisade.watch(after.leader_path) as events:
        next(event for event in events if event.kind == "listed")
        assert renew(after) and after.touch_member({"state": "running"})
        assert next(events).what == "put"
    evict(old.session)
    evict(old.member.session)
    assert after.get_cluster().leader.member.state == "running"


@pytest.mark.parametrize("event", ["the old session ends", "the new session ends", "a rival wins"])
def test_a_takeover_fails_only_if_another_member_leads(member, before_write, event):
    before, after, rival = member("a"), member("a"), member("b")
    assert before.take_leader()
    old = before.get_cluster().leader.session

    @before_write(after.leader_path)
    def _(session):
        evict(session.id if event == "the new session ends" else old)
        assert event != "a rival wins" or rival.attempt_to_acquire_leader()

    assert (renew(after), palisade.get(after.leader_path)) == ((False, "b") if event == "a rival wins" else (True, "a"))


def test_only_the_process_that_wrote_the_leader_key_acquires_it_again(member):
    a, namesake = member("a"), member("a")
    assert a.attempt_to_acquire_leader() and not namesake.attempt_to_acquire_leader()
    a.set_ttl(TTL - 1)
    assert a.attempt_to_acquire_leader()


def test_a_longer_ttl_outlasts_the_old_one_and_a_shorter_one_ends_first(member):
    a, witness = member("a", ttl=4), member("witness", ttl=5)
    until(a.take_leader)
    a.set_ttl(TTL)
    assert a.watch(None, HOUR)
    assert renew(a)
    until(lambda: witness.touch_member({}))
    until(lambda: not a.get_cluster().members)
    assert a.get_cluster().leader.name == "a"
    a.set_ttl(2)
    until(a.take_leader)
    until(lambda: a.get_cluster().is_unlocked())


@pytest.mark.parametrize("has_successor", [True, False])
def test_a_leader_that_has_lost_its_key_unawares_writes_nothing(member, has_successor):
    a, b = member("a"), member("b")
    assert a.attempt_to_acquire_leader()
    assert write_sync(a, ["b"])
    evict(a.get_cluster().leader.session)
    assert not has_successor or b.attempt_to_acquire_leader()
    before = palisade.list_items(a.client_path(""))
    for store in (a, member("never-led")):
        store.write_status({"optime": 7})
        store.write_failsafe({"a": "http://a"})
        assert not store.set_history_value("[]")
        assert not write_sync(store, None)
        assert not store.delete_sync_state()
    assert palisade.list_items(a.client_path("")) == before


def test_what_is_written_is_read_back_and_a_stale_version_is_refused(member):
    a, b = member("a"), member("b")
    assert a.get_cluster().is_empty()
    assert a.initialize() and not b.initialize()
    assert b.get_cluster().initialize == ""
    assert a.initialize(create_new=False, sysid="17") and a.take_leader() and a.touch_member({"state": "running"})
    assert renew(a, 7, failsafe={"a": "http://a"})
    assert a.set_config_value('{"ttl":30}') and a.set_history_value('[[1,2,"x"]]') and b.manual_failover("a", "b")
    sync = write_sync(a, ["b"])
    seen = b.get_cluster()
    assert (seen.initialize, seen.config.data, seen.status.last_lsn) == ("17", {"ttl": 30}, 7)
    assert (seen.history.lines, seen.failover.candidate, seen.failsafe) == ([[1, 2, "x"]], "b", {"a": "http://a"})
    assert (seen.sync, seen.leader.member.state) == (sync, "running")
    assert b.set_config_value("{}", seen.config.version) and not b.set_config_value("{}", seen.config.version)
    assert write_sync(a, None, sync.version) and not a.delete_sync_state(sync.version)


def test_patronictl_removes_a_cluster_with_the_keys_of_its_members(member):
    a, ctl = member("a"), member("ctl", patronictl=True)
    assert a.initialize() and a.take_leader() and a.touch_member({})
    assert ctl.delete_cluster()
    assert ctl.get_cluster().is_empty()


def test_a_coordinator_of_citus_sees_its_workers(member):
    coordinator, worker = (member(f"m{group}", citus={"group": group, "database": "d"}) for group in (0, 1))
    assert coordinator.take_leader() and worker.take_leader()
    seen = coordinator.get_cluster()
    assert (seen.leader.name, seen.workers[1].leader.name) == ("m0", "m1")
    assert worker.get_mpp_coordinator().leader.name == "m0"


def test_a_change_of_the_leader_wakes_a_replica(member):
    a, b = member("a"), member("b")

    def is_woken():
        assert a.attempt_to_acquire_leader() if a.get_cluster().is_unlocked() else a._delete_leader(None)
        return b.watch(None, 0.1)

    until(is_woken)


def test_what_palisade_cannot_keep_is_refused_with_the_cause(member, caplog):
    a = member("a")
    assert not a.set_config_value(json.dumps({"ttl": HOUR + 1}))
    assert "at most 3600" in caplog.text
    assert not a.set_config_value(json.dumps({"ttl": TTL + 1}))
    assert "palisade limits set ttl-max=301s" in caplog.text
    assert not a.set_config_value(json.dumps({"padding": "x" * 3_000_000}))
    assert "the limit is 2 MiB" in caplog.text
    assert a.get_cluster().config is None


@pytest.mark.parametrize("fault", ["silent", "another cluster"])
def test_an_outage_is_an_error_and_not_a_lost_election(member, cluster, fault):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        sections = {
            "silent": {"url": f"127.0.0.1:{silent.getsockname()[1]}"},
            "another cluster": {"url": cluster.url, "cluster_id": "0123456789abcdef"},
        }
        a = member("a", sections[fault], retry_timeout=0.2)
        for call in (a.get_cluster, a.attempt_to_acquire_leader, lambda: a._update_leader(None)):
            with pytest.raises(DCSError):
                call()
        assert not a.touch_member({})


def test_a_silent_url_is_passed_over(member, cluster):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        a = member("a", {"url": [f"127.0.0.1:{silent.getsockname()[1]}", cluster.url]}, retry_timeout=10)
        assert a.attempt_to_acquire_leader()


@pytest.mark.parametrize(
    ("section", "settings", "cause"),
    [
        ({"tied": True}, {}, "unknown option palisade.tied"),
        ({"url": "ftp://127.0.0.1"}, {}, "ftp://127.0.0.1"),
        ({"cluster_id": 1234567890123456}, {}, "put it in quotes"),
        ({"token_file": "/no/such/file"}, {}, "/no/such/file"),
        (None, {"ttl": HOUR + 1}, "at most 3600"),
    ],
)
def test_an_invalid_configuration_stops_patroni_with_the_cause(member, section, settings, cause):
    with pytest.raises(PatroniFatalException, match=cause):
        member("a", section, **settings)


@pytest.fixture
def page():
    return (Path(__file__).parents[3] / "docs/clients/patroni.md").read_text()


def test_the_check_in_the_manual_finds_the_store(page):
    command = re.search(r"(?m)^python3 -c .*", page)[0]
    assert subprocess.check_output(command, shell=True).endswith(b"patroni/dcs/palisade.py\n")


def test_the_section_in_the_manual_works(member, cluster, page):
    text = re.sub(r"http://127.0.0.1:770\d", cluster.url, re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])
    config = yaml.safe_load(text)
    assert member(config["name"], config["palisade"], scope=config["scope"]).take_leader()
    assert palisade.get("/service/{orders}/leader") == "db-1"
