"""What the suite of tooz does not cover: fences, losses, races, names and options."""

import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import palisade
import pytest
import tooz
from support import PAGE, PATIENCE, evict, until
from tooz import coordination


def test_the_example_of_the_manual_runs(url):
    source = re.search(r"```python\n(.*?)```", PAGE, re.DOTALL)[1].replace("palisade://127.0.0.1:7701", url)
    printed = subprocess.check_output([sys.executable, "-c", source], text=True, timeout=PATIENCE)
    assert re.fullmatch(r"write with fence tooz/locks/volume-17@\d+/\d+\n\{b'host-1'\}\n", printed)


def test_the_fence_rises_with_each_holder_and_ends_with_the_hold(start):
    first, second = start(b"a").get_lock(b"x"), start(b"b").get_lock(b"x")
    with first:
        earlier = first.fence
    with second:
        assert second.fence.epoch > earlier.epoch
    with pytest.raises(tooz.ToozError, match="acquire the lock first"):
        _ = first.fence


def test_a_thread_that_has_lost_a_shared_object_cannot_use_or_release_the_next_grant(start, namespace):
    lock = start(timeout=6).get_lock(b"x")
    assert lock.acquire()
    evict(palisade.describe(lock.fence.key).holders[0].session_id)
    with ThreadPoolExecutor(1) as other:
        until(lambda: not lock.is_still_owner())
        assert other.submit(lock.acquire).result() is True
        with pytest.raises(tooz.ToozError, match="no longer held"):
            _ = lock.fence
        assert lock.release() is False
        assert palisade.is_locked(f"{namespace}/locks/x")
        assert other.submit(lock.release).result() is True


def test_another_thread_can_release_a_lock(start):
    lock = start().get_lock(b"x")
    assert lock.acquire()
    with ThreadPoolExecutor(1) as other:
        assert other.submit(lock.release).result() is True
    assert start(b"b").get_lock(b"x").acquire(blocking=False)


def test_a_wait_ends_at_its_timeout_and_a_stop_frees_the_lock(start):
    holder, waiter = start(b"a"), start(b"b").get_lock(b"x")
    assert holder.get_lock(b"x").acquire()
    assert waiter.acquire(blocking=0.05) is False
    assert waiter.acquire(timeout=0.05) is False
    holder.stop()
    assert waiter.acquire(timeout=PATIENCE) is True


def test_a_leader_that_was_lost_is_elected_again(start, namespace):
    driver, elected = start(timeout=6), []
    driver.watch_elected_as_leader(b"g", elected.append)
    driver.run_watchers()
    driver.run_watchers()
    assert len(elected) == 1
    evict(palisade.leader(f"{namespace}/leaders/{{g}}").session_id)
    until(lambda: driver.run_watchers() or len(elected) == 2)
    assert driver.get_leader(b"g").get() == b"a"


def test_members_that_join_concurrently_all_get_in(start):
    members = {b"%d" % number: start(b"%d" % number) for number in range(8)}
    members[b"0"].create_group(b"g").get()
    for joining in [member.join_group(b"g") for member in members.values()]:
        joining.get()
    assert members[b"0"].get_members(b"g").get() == set(members)


def test_a_group_is_not_deleted_if_a_member_joins_after_it_was_seen_empty(start, monkeypatch):
    deleter, member = start(b"a"), start(b"b")
    deleter.create_group(b"g").get()
    delete = deleter._client.delete

    def join_first(*arguments, **options):
        member.join_group(b"g").get()
        return delete(*arguments, **options)

    monkeypatch.setattr(deleter._client, "delete", join_first)
    with pytest.raises(coordination.GroupNotEmpty):
        deleter.delete_group(b"g").get()


def test_names_and_capabilities_can_have_any_bytes(start):
    name, capabilities = b"a/{b}%\n\x00\xff", {"blob": b"\xff\x00"}
    driver = start(name)
    driver.create_group(name).get()
    driver.join_group(name, capabilities).get()
    driver.create_group(b"a").get()
    assert sorted(driver.get_groups().get()) == [b"a", name]
    assert driver.get_members_with_capabilities(name).get() == {name: capabilities}
    assert driver.get_members(b"a").get() == set()
    assert driver.get_lock(name).acquire(blocking=False)


def test_what_is_too_large_is_an_error_of_tooz(start):
    driver = start()
    with pytest.raises(tooz.ToozError):
        driver.get_lock(b"x" * 600).acquire()
    with pytest.raises(tooz.ToozError):
        driver.join_group_create(b"g", {"blob": "x" * 17_000})


def test_a_dead_host_is_passed_over(start, url):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        both = url.replace("//", f"//127.0.0.1:{dead.getsockname()[1]},")
        assert start(url=both).get_lock(b"x").acquire()


def test_a_url_without_a_host_uses_the_environment(start):
    assert start(url="palisade://").get_lock(b"x").acquire()
    assert not start(b"b").get_lock(b"x").acquire(blocking=False)


@pytest.mark.parametrize(
    ("scheme", "options"), [("palisade", {"cluster_id": "0123456789abcdef"}), ("palisade+https", {})]
)
def test_another_cluster_or_a_proxy_without_tls_is_not_used(start, url, scheme, options):
    with pytest.raises(coordination.ToozConnectionError):
        start(url=url.replace("palisade", scheme), patience=0.1, **options)


@pytest.mark.parametrize(
    ("bad", "cause"),
    [
        ("palisade://127.0.0.1:7701?timeout=soon", "timeout must be a number of seconds"),
        ("palisade://127.0.0.1:7701?timeout=7200", "between 0.5 and 3600"),
        ("palisade://user:secret@127.0.0.1:7701", "cannot contain a user name or password"),
        ("palisade://127.0.0.1:7701?token_file=/no/such/file", "/no/such/file"),
        ("palisade+https://", "needs a host"),
    ],
)
def test_an_invalid_url_is_refused_with_its_cause(bad, cause):
    with pytest.raises(tooz.ToozError, match=cause):
        coordination.get_coordinator(bad, b"a")
