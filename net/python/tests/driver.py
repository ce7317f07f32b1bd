"""The driver of the conformance suite: `driver.py sync` or `driver.py aio`, with commands on stdin."""

import asyncio
import contextvars
import json
import queue
import signal
import sys
import threading
import time
from collections import defaultdict
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import palisade
from tests import ctrl_c

KINDS = {
    palisade.Busy: "busy",
    palisade.Conflict: "conflict",
    palisade.LockLost: "lost",
    palisade.Unavailable: "unavailable",
    palisade.NotAllowed: "not_allowed",
    palisade.Unauthenticated: "unauthenticated",
    asyncio.CancelledError: "cancelled",
    KeyboardInterrupt: "cancelled",
}
END = object()


def seconds(milliseconds):
    return None if milliseconds is None else milliseconds / 1000


class Failed(Exception):
    """What the body of a job raises when it is told to."""


def record(value):
    """All public fields of a result, under the names of the HTTP API."""
    if not hasattr(value, "_asdict"):
        return list(map(record, value)) if isinstance(value, (list, tuple)) else value
    fields = {name: record(field) for name, field in (value._asdict() | getattr(value, "__dict__", {})).items()}
    for name in fields.keys() & {"held", "waited", "ago"}:
        fields[f"{name}_ms"] = round(fields.pop(name) * 1000)
    if isinstance(value, palisade.Description):
        fields["class"] = fields.pop("kind")
    return fields


def in_future(function, *arguments):
    def work():
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    future = Future()
    future.set_running_or_notify_cancel()
    threading.Thread(target=work, daemon=True).start()
    return future


class Driver:
    """The commands. `call` runs a method of the client in the manner of the API under test."""

    def __init__(self):
        self.held = {}
        self.waits = {}
        self.views = {}
        self.campaigns = {}
        self.wraps = set()
        self.blind = set()
        self.followers = []
        self.callers = defaultdict(self.new_caller)
        self.caller_of = {}
        self.seen = defaultdict(list)
        self.told = defaultdict(asyncio.Event)
        self.orders = defaultdict(self.new_queue)
        self.changed = asyncio.Condition()

    async def op_client(self, ttl_ms=None, owner=None, tied=False, cluster_id=None, close_grace_ms=None):
        grace = {} if close_grace_ms is None else {"close_grace": seconds(close_grace_ms)}
        self.client = self.api.Client(
            ttl=(ttl_ms or 30_000) / 1000, owner=owner, tied=bool(tied), cluster_id=cluster_id, **grace
        )

    async def op_lock(self, name, key, shared=False, of=None, on_lost=None, **options):
        on_lost = on_lost and partial(self.on_lost, name, on_lost)
        options = self.options(name, **options)
        lock = self.client.lock(key, resource=f"test://{key}", shared=shared, of=of, on_lost=on_lost, **options)
        return {**await self.take(name, lock), "place": lock.place}

    async def op_lock_all(self, name, keys, resource=None, **options):
        resources = {key: resource or f"test://{key}" for key in keys}
        self.held[name] = self.client.lock_all(resources, **self.options(name, **options))
        await self.enter(name, self.held[name])
        return {"fences": self.held[name].fences}

    def options(self, name, timeout_ms=None, max_hold_ms=None, caller=None, reentrant=True, **others):
        limits = {"timeout": seconds(timeout_ms), "max_hold": seconds(max_hold_ms), **others}
        if caller is None:
            return limits
        self.caller_of[name] = self.callers[caller]
        return {**limits, "reentrant": reentrant}

    def on_lost(self, name, then, _):
        self.tell(name)
        if then == "fail":
            raise Failed
        return self.new_queue().get() if then == "block" else None

    def tell(self, name):
        self.loop.call_soon_threadsafe(lambda: self.told[name].set())

    async def op_told(self, name):
        await self.told[name].wait()

    async def op_fence(self, name):
        return {"fence": self.held[name].fence}

    async def op_grant(self, name):
        lock = self.held[name]
        fields = {"fence": lock.fence, "signature": lock.signature, "place": lock.place, "of": lock.pool_size}
        fields["conflict"] = lock.conflict and lock.conflict._asdict()
        fields["cluster"] = lock.cluster
        return {"result": {**vars(lock.fence), **fields, "note": {"value": lock.note, "epoch": lock.note_epoch}}}

    async def op_contend(self, key, callers, calls, timeout_ms):
        lock = self.client.lock(key, resource=f"test://{key}", timeout=seconds(timeout_ms))
        outcomes = []
        await asyncio.gather(*(self.call(self.contend, lock, calls, outcomes) for _ in range(callers)))
        return {outcome: outcomes.count(outcome) for outcome in ("granted", "busy", "unavailable")}

    async def op_nest(self, name, keys, of=None, detach=False):
        locks = [self.client.lock(key, resource=f"test://{key}", of=of) for key in keys]
        await self.cancellable(name, partial(self.nest, locks, detach))

    async def op_is_locked(self, key):
        return {"locked": await self.call(self.client.is_locked, key)}

    async def op_elect(self, name, key, value, **options):
        return await self.take(name, self.client.elect(key, value, **self.options(name, **options)))

    async def op_lead(self, name, key, value, work=None, on_leader=None, future=False, max_hold_ms=None):
        def fail(_):
            raise Failed

        options = {"on_leader": fail, "stop_on_leader_error": True} if on_leader else {}
        on_elected = self.work(name, work, future)
        await self.begin(
            name, partial(self.client.lead, key, value, on_elected, max_hold=seconds(max_hold_ms), **options)
        )

    async def op_wrap(self, name, key, future=False, quarantine=False):
        self.wraps.add(name)
        locked, work = (
            self.client.locked(lambda: key, resource=lambda: f"test://{key}", quarantine=quarantine),
            self.work(name, "steered", future),
        )
        await self.begin(name, locked(lambda: work(self.api.current_lock())))

    async def op_job(self, name, key, slot, future=False, max_hold_ms=None, blind=False):
        if blind:
            self.blind.add(name)
        job = self.client.once(key, slot=slot, max_hold=seconds(max_hold_ms))
        await self.begin(name, partial(job.run, self.work(name, "steered", future)))

    def work(self, name, kind, future=False):
        fences, orders = [], self.orders[name]

        def work(grant):
            fences.append(grant.fence)
            asyncio.run_coroutine_threadsafe(self.show(name, fences.copy()), self.loop)
            if kind != "steered":
                return grant.lost.wait(0 if kind == "return" else None)
            steered = partial(self.steered, name, grant, orders)
            return self.in_future(steered) if future else steered()

        return work

    async def begin(self, name, function):
        async def call():
            try:
                await self.cancellable(name, function)
            except Exception as error:
                await self.show(name, error)

        self.campaigns[name] = asyncio.create_task(call())
        # From its first step on, it can be cancelled.
        await asyncio.sleep(0)

    async def op_finish(self, name, how):
        self.orders[name].put_nowait(how)

    async def op_ended(self, name):
        await asyncio.wait([self.campaigns[name]])
        if isinstance(error := self.views.get(name), Exception):
            raise error

    async def op_led(self, name, times):
        return {"fence": (await self.until(name, lambda fences: len(fences) >= times))[-1]}

    async def take(self, name, claim):
        self.held[name] = claim
        await self.enter(name, claim)
        return {"fence": claim.fence, "epoch": str(claim.epoch), "note": claim.note}

    async def op_put(self, name, key, value):
        def register():
            self.held[name] = self.client.register(key, value, timeout=20)
            return self.held[name]

        await self.cancellable(name, register)

    async def op_cancel(self, name):
        if cancel := self.waits.pop(name, None):
            cancel()
        if name in self.campaigns and name not in self.wraps:
            await asyncio.wait([self.campaigns[name]])

    async def op_valid(self, name):
        remaining = self.held[name].remaining
        return {"valid": remaining > 0, "remaining_ms": int(remaining * 1000)}

    async def op_await_lost(self, name):
        await self.call(self.held[name].lost.wait)

    async def op_release(self, name):
        await self.call(self.held[name].release)

    async def op_set_note(self, name, value):
        await self.call(self.held[name].set_note, value)

    async def op_proclaim(self, name, value):
        await self.call(self.held[name].proclaim, value)

    async def op_leader(self, key):
        leader = await self.call(self.client.leader, key)
        return {"value": leader and leader.value}

    async def op_get(self, key):
        return {"value": await self.call(self.client.get, key)}

    async def op_item(self, key):
        item = await self.call(self.client.get_item, key)
        if item is None:
            return {"value": None, "modified": "0", "lasting": False}
        return {"value": item.value, "modified": str(item.modified), "lasting": item.lasting}

    async def op_read(self, what, key):
        method = {"item": "get_item", "list": "list_items", "note": "read_note"}.get(what, what)
        return {"result": record(await self.call(getattr(self.client, method), key))}

    async def op_watch(self, name, prefix, cursor=None):
        self.follow(name, self.client.watch(prefix=prefix, cursor=cursor))

    async def op_events(self, name, count):
        def of(*kinds):
            return [event for event in self.seen[name] if event.kind in kinds]

        await self.until(name, lambda _: len(of("row", "change")) >= count and (of("listed") or not of("listing")))
        return {"events": record(of("row", "change"))}

    async def op_views(self, name):
        return {"views": self.seen[name]}

    async def op_write(self, set=None, delete=None, if_revision=None, if_held=None, if_fence=None):
        revisions = {key: int(revision) for key, revision in (if_revision or {}).items()}
        held = self.held[if_held] if if_held else if_fence
        write = partial(self.client.write, set=set, delete=delete or (), if_revision=revisions, if_held=held)
        return {"revision": str(await self.call(write))}

    async def op_increment(self, key, times):
        value = None
        for _ in range(times):
            value = await self.call(self.client.update, key, lambda old: str(int(old or 0) + 1))
        return {"value": value}

    async def op_once(self, key, fail=False, stop=False, retry_after_ms=0, **which):
        job = self.client.once(key, retry_after=retry_after_ms / 1000, **which)
        try:
            return {"ran": await self.call(job.run, self.body, fail, stop)}
        except (Failed, asyncio.CancelledError, SystemExit):
            return {"ran": True}
        except palisade.GivenUp:
            return {"ran": False}

    async def op_follow(self, name, prefix):
        self.follow(name, self.client.follow(prefix))

    async def op_observe(self, name, key):
        self.follow(name, self.client.observe(key))

    def follow(self, name, views):
        async def follow():
            try:
                while (view := await self.next(views)) is not END:
                    self.seen[name].append(view)
                    await self.show(name, view)
            except palisade.Error as error:
                await self.show(name, error)

        self.followers.append(asyncio.create_task(follow()))

    async def show(self, name, view):
        async with self.changed:
            self.views[name] = view
            self.changed.notify_all()

    async def op_members(self, name, equal):
        await self.until(name, lambda members: members == equal)

    async def op_observed(self, name, value=None):
        await self.until(name, lambda leader: (leader and leader.value) == value)

    async def until(self, name, condition):
        async with self.changed:
            while True:
                if isinstance(view := self.views.get(name), Exception):
                    raise view
                if name in self.views and condition(view):
                    return view
                await self.changed.wait()

    async def answer(self, command):
        number, op = command.pop("id"), command.pop("op")
        try:
            result = await getattr(self, f"op_{op}")(**command) or {}
        except (Exception, asyncio.CancelledError) as error:
            kind = next((kind for type_, kind in KINDS.items() if isinstance(error, type_)), "other")
            result = {"error": kind, "message": f"{type(error).__name__}: {error}"}
            if getattr(error, "in_doubt", False):
                result["unknown"] = True
        print(json.dumps({"id": number, **result}), flush=True)

    async def serve(self):
        self.loop, commands = asyncio.get_running_loop(), set()
        while line := await in_thread(sys.stdin.buffer.readline):
            commands.add(task := asyncio.create_task(self.answer(json.loads(line))))
            task.add_done_callback(commands.discard)
        for orders in self.orders.values():
            orders.put_nowait("return")


class Asyncio(Driver):
    api = palisade.aio
    new_queue = asyncio.Queue

    async def call(self, method, *arguments):
        return await method(*arguments)

    async def enter(self, name, claim):
        if name not in self.caller_of:
            return await self.cancellable(name, partial(claim.acquire, raise_if_busy=True))
        done = self.loop.create_future()
        self.waits[name] = done.cancel
        self.caller_of[name].put_nowait((name, claim, done))
        return await done

    def new_caller(self):
        """A task that takes its locks without a block, in which a loss would cancel its later calls."""

        async def serve():
            while True:
                name, claim, done = await calls.get()
                try:
                    if not done.cancelled():
                        done.set_result(await self.cancellable(name, partial(claim.acquire, raise_if_busy=True)))
                except asyncio.CancelledError:
                    # At the end of the program, the command is cancelled too.
                    if not done.cancel():
                        raise
                except Exception as error:
                    done.set_exception(error)

        calls = asyncio.Queue()
        self.followers.append(asyncio.create_task(serve()))
        return calls

    def in_future(self, function):
        return asyncio.create_task(function())

    async def steered(self, name, grant, orders):
        how = stop = None
        while not how:
            try:
                how = await orders.get()
            except asyncio.CancelledError as error:
                if name in self.blind:
                    raise
                stop = error
                self.tell(name)
        if how == "fail":
            raise Failed
        if how == "read":
            await self.client.get(grant.key)
        if how == "write":
            await self.client.set(grant.key, "written")
        if how == "close":
            with suppress(asyncio.CancelledError):
                await self.client.aclose()
        if how == "cancel":
            self.campaigns[name].cancel()
        if how == "stop":
            raise stop or Failed
        if stop and not grant.lost:
            raise stop

    async def contend(self, lock, calls, outcomes):
        for _ in range(calls):
            try:
                async with lock:
                    outcomes.append("granted")
            except (palisade.Busy, palisade.Unavailable) as error:
                outcomes.append(KINDS[type(error)])

    async def cancellable(self, name, function):
        self.waits[name] = asyncio.current_task().cancel
        try:
            await function()
        finally:
            self.waits.pop(name, None)

    async def nest(self, locks, detach=False):
        async with locks[0] as lock:
            if detach:
                self.detached = asyncio.create_task(self.nest(locks[1:]))
            elif locks[1:]:
                await self.nest(locks[1:])
            await lock.lost.wait()

    async def next(self, views):
        async for view in views:
            return view
        return END

    async def body(self, run, fail, stop):
        if stop:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()
        if fail:
            raise Failed

    async def op_stall(self, ms):
        time.sleep(seconds(ms))

    async def op_close(self):
        await self.client.aclose()


class Blocking(Driver):
    """Each command has a thread. Only the main thread gets Ctrl-C, so `cancel` raises KeyboardInterrupt in another."""

    api = palisade
    new_queue = queue.SimpleQueue
    in_future = staticmethod(in_future)
    # A caller is a context, whichever thread runs it.
    new_caller = contextvars.Context

    async def call(self, method, *arguments):
        return await in_thread(method, *arguments)

    async def enter(self, name, claim):
        # The interrupt may come just after the grant, where a program would be inside its block.
        await self.cancellable(
            name, partial(claim.acquire, raise_if_busy=True), lambda: claim.valid and claim.release()
        )

    async def cancellable(self, name, function, tidy_up=bool):
        gate = threading.Lock()
        state = {"thread": None, "cancelled": False}

        def cancel():
            with gate:
                state["cancelled"] = True
                if state["thread"]:
                    ctrl_c.interrupt(state["thread"])
                    # The signal ends the system call, and Python then raises the exception.
                    signal.pthread_kill(state["thread"], signal.SIGUSR1)

        def work():
            try:
                with gate:
                    if state["cancelled"]:
                        raise KeyboardInterrupt
                    state["thread"] = threading.get_ident()
                try:
                    if isinstance(result := function(), Future):
                        result.result()
                finally:
                    with gate:
                        state["thread"] = None
            except KeyboardInterrupt:
                tidy_up()
                raise asyncio.CancelledError from None

        self.waits[name] = cancel
        try:
            await in_thread(self.caller_of.get(name, contextvars.Context()).run, work)
        finally:
            self.waits.pop(name, None)

    def steered(self, name, grant, orders):
        how = stop = None
        while not how:
            try:
                with suppress(queue.Empty):
                    how = orders.get(timeout=0.02)
            except KeyboardInterrupt as error:
                stop = error
            if stop or (name not in self.blind and grant.lost):
                self.tell(name)
        if how == "fail":
            raise Failed
        if how == "read":
            self.client.get(grant.key)
        if how == "write":
            self.client.set(grant.key, "written")
        if how == "close":
            self.client.close()
        if how == "stop":
            raise stop or Failed
        if stop:
            raise stop

    def contend(self, lock, calls, outcomes):
        for _ in range(calls):
            try:
                with lock:
                    outcomes.append("granted")
            except (palisade.Busy, palisade.Unavailable) as error:
                outcomes.append(KINDS[type(error)])

    def nest(self, locks, detach=False):
        with locks[0] as lock:
            if detach:
                threading.Thread(target=self.nest, args=[locks[1:]], daemon=True).start()
            elif locks[1:]:
                self.nest(locks[1:])
            lock.lost.wait()

    async def next(self, views):
        return await in_thread(next, views, END)

    def body(self, run, fail, stop):
        if stop:
            sys.exit(128 + signal.SIGTERM)
        if fail:
            raise Failed

    async def op_close(self):
        await in_thread(self.client.close)


async def in_thread(function, *arguments):
    """Unlike `asyncio.to_thread`, on a new daemon thread, which is gone when this returns."""
    loop, done, outcome = asyncio.get_running_loop(), asyncio.Event(), {}

    def work():
        try:
            outcome["result"] = function(*arguments)
        except BaseException as error:
            outcome["error"] = error
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(done.set)

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    await done.wait()
    thread.join()
    if "error" in outcome:
        raise outcome["error"]
    return outcome["result"]


if __name__ == "__main__":
    signal.signal(signal.SIGUSR1, lambda *_: None)
    asyncio.run({"sync": Blocking, "aio": Asyncio}[sys.argv[1]]().serve())
