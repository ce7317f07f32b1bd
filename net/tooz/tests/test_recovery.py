"""Outages, lost sessions and new tokens, without a restart of the service."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import palisade
import pytest
import tooz
from palisade._session import Session, Ticket
from stores import PALISADE, Palisade
from support import PATIENCE, evict, until
from tooz import coordination

SHORT = {"timeout": 2, "patience": PATIENCE}


@pytest.fixture(autouse=True)
def sessions_never_expire(monkeypatch):
    """A short TTL applies only in the client, so that a slow machine cannot end a session in the cluster."""
    create = Session.__init__

    def for_an_hour(session, proxies, lanes, opening, *rest):
        create(session, proxies, lanes, {**opening, "ttl_ms": 300_000}, *rest)

    monkeypatch.setattr(Session, "__init__", for_an_hour)


class Cluster(Palisade):
    def connect(self, token, **options):
        return palisade.Client(self.urls, token=token, authorities=self.ca, patience=PATIENCE, **options)

    def accepts(self, token):
        with suppress(palisade.Unauthenticated), self.connect(token) as client:
            return client.get("key") is None
        return False

    def give_token(self, name):
        """Puts a new token into the members' token file."""
        line = self.run(PALISADE, "certs", "token", name, "next")
        token = (self.folder / "next").read_text()
        self.tokens[token] = line
        self._save_tokens()
        until(lambda: not self.processes or self.accepts(token))
        (self.folder / "next").replace(self.folder / "token")
        return token

    def revoke_first_token(self):
        del self.tokens[self.token]
        self._save_tokens()
        until(lambda: not self.accepts(self.token))

    def options(self):
        return {"url": f"palisade+{self.urls[0]}", "authorities": self.ca, "token_file": str(self.folder / "token")}


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path / "cluster")
    cluster.token = cluster.give_token("old")
    with cluster:
        yield cluster
    shutil.rmtree(cluster.folder)


@pytest.fixture
def item(namespace):
    return lambda group="g", client=palisade: client.get_item(f"{namespace}/members/{{{group}}}/a")


def test_an_outage_longer_than_the_ttl_costs_nothing_but_ends_an_ordinary_session(cluster, start):
    driver, rival = start(**cluster.options(), **SHORT), start(b"b", **cluster.options(), patience=PATIENCE)
    ring, elected = driver.join_partitioned_group(b"g"), []
    driver.watch_elected_as_leader(b"g", elected.append)

    def is_elected():
        with suppress(coordination.ToozConnectionError):
            driver.run_watchers()
        return elected

    until(is_elected)
    lock = driver.get_lock(b"x")
    assert lock.acquire()
    with cluster.connect(cluster.token, ttl=2) as client:
        ordinary = client.lock("y", advisory=True).acquire()
        cluster.kill()
        until(lambda: not lock.is_still_owner() and not ordinary.valid)
        with pytest.raises(tooz.ToozError, match="may no longer be held"):
            _ = lock.fence
        cluster.start()
        until(lock.is_still_owner)
        assert not ordinary.valid
    driver.run_watchers()
    assert (len(elected), rival.get_leader(b"g").get(), ring.belongs_to_self(1)) == (1, b"a", True)
    with pytest.raises(coordination.MemberAlreadyExist):
        driver.join_group(b"g").get()
    assert rival._client.is_locked(lock._key)
    lock.release()
    assert rival.get_lock(b"x").acquire(timeout=PATIENCE)


def test_a_grant_that_was_lost_during_a_pause_is_not_returned(start, monkeypatch):
    lock, send = start().get_lock(b"x"), Ticket.send

    async def pause_after(ticket, *arguments):
        monkeypatch.setattr(Ticket, "send", send)
        answer = await send(ticket, *arguments)
        evict(ticket.session.handle.partition(".")[0])
        ticket.session._renewed -= 3600
        return answer

    monkeypatch.setattr(Ticket, "send", pause_after)
    with pytest.raises(coordination.ToozConnectionError):
        lock.acquire(blocking=False)


def test_a_member_rejoins_with_its_latest_capabilities_and_watchers_see_it(start, item):
    member, watcher = start(**SHORT), start(b"b")
    member.join_group_create(b"left")
    member.leave_group(b"left").get()
    member.join_partitioned_group(b"g")
    member.update_capabilities(b"g", {"weight": 3}).get()
    ring = watcher.join_partitioned_group(b"g").ring
    with member._member()._mutex:
        evict(item().session_id)
        until(lambda: not item())
        member.run_watchers()
        watcher.run_watchers()
        assert ring.nodes == {b"b": 1}
    until(item)
    watcher.run_watchers()
    assert ring.nodes == {b"a": 3, b"b": 1}
    assert not item("left")


def test_a_member_creates_its_group_again(start, item):
    member = start()
    member.join_group_create(b"g")
    evict(item().session_id)
    until(lambda: not item())
    start(b"b").delete_group(b"g").get()
    until(member._member().review)
    assert (member.get_groups().get(), member.get_members(b"g").get()) == ([b"g"], {b"a"})


@pytest.mark.parametrize("call", ["get_item", "delete"])
def test_a_failed_leave_is_finished_later_unless_the_member_joins_again(start, item, monkeypatch, call):
    def fail(*_, **__):
        raise palisade.Error("outage")

    member = start()
    for group in (b"g", b"again"):
        member.join_group_create(group)
        with monkeypatch.context() as patch, pytest.raises(tooz.ToozError):
            patch.setattr(member._client, call, fail)
            member.leave_group(group).get()
    member.join_group(b"again").get()
    until(member._member().review)
    assert item("again") and not item()


def test_a_member_that_leaves_while_it_is_absent_stays_away(start, item):
    member = start()
    member.join_group_create(b"g")
    evict(item().session_id)
    until(lambda: not item())
    member.leave_group(b"g").get()
    assert member._member().review()
    assert not item()


def test_a_member_does_not_displace_another_process_with_its_id(start, item):
    first, second = start(), start()
    first.join_group_create(b"g", "first")
    evict(item().session_id)
    until(lambda: not item())
    second.join_group(b"g", "second").get()
    until(first._member().review)
    assert first.get_member_capabilities(b"g", b"a").get() == "second"
    second.stop()
    until(first._member().review)
    assert first.get_member_capabilities(b"g", b"a").get() == "first"


def test_a_join_whose_answer_was_lost_can_be_repeated(start, monkeypatch):
    member = start()
    member.create_group(b"g").get()

    def unanswered(write, **changes):
        write(**changes)
        raise palisade.Unavailable

    with monkeypatch.context() as patch, pytest.raises(coordination.ToozConnectionError):
        patch.setattr(member._client, "write", partial(unanswered, member._client.write))
        member.join_group(b"g").get()
    member.join_group(b"g").get()


@pytest.mark.parametrize("name", ["old", "new"])
def test_a_new_token_costs_no_lock_wait_or_membership(cluster, start, item, name):
    driver = start(**cluster.options(), **SHORT)
    driver.join_group_create(b"g")
    lock, waiter, before = driver.get_lock(b"x"), driver.get_lock(b"y"), item(client=driver._client)
    other = start(b"b", **cluster.options()).get_lock(b"y")
    assert lock.acquire() and other.acquire()
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(waiter.acquire, PATIENCE)
        until(lambda: driver._client.describe(waiter._key).waiting)
        cluster.give_token(name)
        if name == "old":
            cluster.revoke_first_token()
        session = lock._grant()._claim().ticket.session
        for _ in range(2):
            until(lambda renewed=session._renewed: session._renewed > renewed)
        other.release()
        assert waiting.result()
    until(lambda: item(client=driver._client).session_id != before.session_id)
    until(driver._member().review)
    until(lock.is_still_owner)
    lock.release()
    waiter.release()
    until(lambda: not driver._clients.earlier())
    assert driver.get_members(b"g").get() == {b"a"}
    assert lock.acquire(timeout=PATIENCE)


def test_a_member_recovers_when_a_revoked_token_is_replaced(cluster, start, item):
    driver = start(**cluster.options(), **SHORT)
    driver.join_group_create(b"g")
    before = item(client=driver._client)
    cluster.revoke_first_token()
    until(lambda: not driver._member().review())
    cluster.give_token("new")
    assert driver.get_lock(b"x").acquire(timeout=PATIENCE)
    until(lambda: item(client=driver._client).session_id != before.session_id)
