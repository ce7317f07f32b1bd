"""Values that etcd accepts, and that do not fit into a key."""

import json
import random

import palisade
import pytest
from members import renew, write_sync


def noise(size):
    """A configuration that compresses badly."""
    return {"noise": random.Random(size).randbytes(size // 2).hex()}


def parts(store):
    return palisade.list_items(store.client_path("config-parts/"))


@pytest.mark.parametrize("size", [17_000, 100_000, 1_500_000])
def test_a_large_configuration_is_read_back_and_leaves_nothing_behind(member, size):
    a, ctl = member("a"), member("a", patronictl=True)
    assert a.touch_member({}) and a.set_config_value(json.dumps(noise(size)))
    first, paused = ctl.get_cluster().config, {**noise(size), "pause": True}
    assert first.data == noise(size)
    assert ctl.set_config_value(json.dumps(paused), first.version)
    assert not ctl.set_config_value(json.dumps(noise(size)), first.version)
    assert a.get_cluster().config.data == paused
    assert a.set_config_value("{}")
    assert not parts(a)


@pytest.mark.parametrize("rivals_size", [10, 50_000, 60_000])
def test_a_configuration_stays_whole_when_two_writers_race(member, before_write, rivals_size):
    a, rival = member("a"), member("b")
    assert a.set_config_value(json.dumps(noise(40_000)))

    @before_write(a.config_path)
    def _(session):
        assert rival.get_cluster().config.data == noise(40_000)
        assert rival.set_config_value(json.dumps(noise(rivals_size)))

    assert not a.set_config_value(json.dumps(noise(50_000)))
    assert a.get_cluster().config.data == noise(rivals_size)
    assert all(palisade.get(a.config_path) in part.key for part in parts(a))


@pytest.mark.parametrize("lost", [0, 1, -1])
def test_a_damaged_configuration_is_ignored_and_can_be_replaced(member, lost):
    a = member("a")
    assert a.set_config_value(json.dumps(noise(60_000)))
    palisade.delete(parts(a)[lost].key)
    assert not a.get_cluster().config.modify_version
    assert a.set_config_value(json.dumps(noise(60_000)))
    assert a.get_cluster().config.data == noise(60_000)


def test_a_long_history_keeps_as_many_of_the_newest_timelines_as_fit(member):
    a = member("a")
    lines = [[n, n << 30, "no recovery target specified", "2026-03-01T04:05:06+00:00", "é"] for n in range(1, 2000)]
    assert a.take_leader() and a.set_history_value(json.dumps(lines))
    kept = json.loads(palisade.get(a.history_path))
    assert (a.get_cluster().timeline, kept) == (2000, lines[-len(kept) :])
    assert len(json.dumps(lines[-len(kept) - 1 :], separators=(",", ":"))) > 16_384


def test_the_other_values_are_compressed(member):
    a, positions = member("a"), random.Random(0)
    slots = {f"subscription_of_tenant_{n:04}": positions.getrandbits(40) for n in range(1000)}
    urls = {name: f"https://{name}:8008/patroni" for name in slots}
    assert a.take_leader() and a.touch_member({"tags": urls}) and write_sync(a, slots)
    assert renew(a, 7, slots=slots, failsafe=urls)
    seen = member("b").get_cluster()
    assert (seen.status.slots, seen.failsafe, seen.leader.data) == (slots, urls, {"tags": urls})
    assert seen.sync.sync_standby == ",".join(slots)


def test_the_position_of_the_leader_is_published_even_if_the_slots_do_not_fit(member, caplog):
    a = member("a")
    assert a.take_leader() and renew(a, 7, slots={f"s{n}": random.Random(n).getrandbits(60) for n in range(3000)})
    assert a.get_cluster().status.last_lsn == 7
    assert "omitting the positions of the slots" in caplog.text


def test_the_position_of_the_leader_is_published_even_if_the_retained_slots_do_not_fit(member):
    a, names = member("a"), [f"s{random.Random(n).getrandbits(120)}" for n in range(3000)]
    assert a.take_leader() and a._write_status(json.dumps({"optime": 7, "retain_slots": names}))
    assert a.get_cluster().status.last_lsn == 7


def test_nothing_is_written_that_a_member_with_an_older_store_cannot_read(member, caplog):
    a, largest = member("a"), json.dumps(noise(16_000)).ljust(16_384)
    palisade.write(ephemeral={a.members_path + "b": '{"state":"running"}'})
    assert a.set_config_value(largest) and not a.set_config_value(largest + " ")
    assert "member b cannot read" in caplog.text
    assert palisade.get(a.config_path) == largest
    assert member("b").touch_member({}) and a.set_config_value(largest + " ")
