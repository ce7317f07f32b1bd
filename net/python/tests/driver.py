"""The driver of the conformance suite: `driver.py sync` or `driver.py aio`, with commands on stdin."""

import asyncio
import ctypes
import json
import signal
import sys
import threading
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import palisade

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


class Driver:
    """The commands. `call` runs a method of the client in the manner of the API under test."""

    def __init__(self):
        self.held = {}
        self.waits = {}
        self.views = {}
        self.campaigns = {}
        self.followers = []
        self.changed = asyncio.Condition()

    async def op_client(self, ttl_ms=None, owner=None, tied=False, cluster_id=None):
        self.client = self.api.Client(
            ttl=(ttl_ms or 30_000) / 1000, owner=owner, tied=bool(tied), cluster_id=cluster_id
        )

    async def op_lock(self, name, key, shared=False, timeout_ms=None, of=None, max_hold_ms=None):
        limits = {"timeout": seconds(timeout_ms), "max_hold": seconds(max_hold_ms)}
        lock = self.client.lock(key, resource=f"test://{key}", shared=shared, of=of, **limits)
        return {**await self.take(name, lock), "place": lock.place}

    async def op_lock_all(self, name, keys, timeout_ms=None):
        self.held[name] = self.client.lock_all({key: f"test://{key}" for key in keys}, timeout=seconds(timeout_ms))
        await self.enter(name, self.held[name])
        return {"fences": self.held[name].fences}

    async def op_nest(self, name, keys):
        locks = [self.client.lock(key, resource=f"test://{key}") for key in keys]
        await self.cancellable(name, partial(self.nest, locks))

    async def op_is_locked(self, key):
        return {"locked": await self.call(self.client.is_locked, key)}

    async def op_elect(self, name, key, value, timeout_ms=None):
        return await self.take(name, self.client.elect(key, value, timeout=seconds(timeout_ms)))

    async def op_lead(self, name, key, value):
        loop, fences = asyncio.get_running_loop(), []

        def on_elected(leadership):
            fences.append(leadership.fence)
            asyncio.run_coroutine_threadsafe(self.show(name, fences.copy()), loop)
            return leadership.lost.wait()

        async def lead():
            try:
                await self.cancellable(name, partial(self.client.lead, key, value, on_elected))
            except palisade.Error as error:
                await self.show(name, error)

        self.campaigns[name] = asyncio.create_task(lead())
        # From its first step on, it can be cancelled.
        await asyncio.sleep(0)

    async def op_led(self, name, times):
        return {"fence": (await self.until(name, lambda fences: len(fences) >= times))[-1]}

    async def take(self, name, claim):
        self.held[name] = claim
        await self.enter(name, claim)
        return {"fence": claim.fence, "epoch": str(claim.epoch), "note": claim.note}

    async def op_put(self, name, key, value):
        self.held[name] = self.client.register(key, value, timeout=20)
        await self.enter(name, self.held[name])

    async def op_cancel(self, name):
        if cancel := self.waits.pop(name, None):
            cancel()
        if name in self.campaigns:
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
        print(json.dumps({"id": number, **result}), flush=True)

    async def serve(self):
        commands = set()
        while line := await in_thread(sys.stdin.buffer.readline):
            commands.add(task := asyncio.create_task(self.answer(json.loads(line))))
            task.add_done_callback(commands.discard)


class Asyncio(Driver):
    api = palisade.aio

    async def call(self, method, *arguments):
        return await method(*arguments)

    async def enter(self, name, claim):
        await self.cancellable(name, claim.__aenter__)

    async def cancellable(self, name, function):
        self.waits[name] = asyncio.current_task().cancel
        try:
            await function()
        finally:
            self.waits.pop(name, None)

    async def nest(self, locks):
        async with AsyncExitStack() as stack:
            for lock in locks:
                await stack.enter_async_context(lock)
            await lock.lost.wait()

    async def next(self, views):
        return await anext(views, END)

    async def body(self, run, fail, stop):
        if stop:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()
        if fail:
            raise Failed

    async def op_close(self):
        await self.client.aclose()


class Blocking(Driver):
    """Each command has a thread. Only the main thread gets Ctrl-C, so `cancel` raises KeyboardInterrupt in another."""

    api = palisade

    async def call(self, method, *arguments):
        return await in_thread(method, *arguments)

    async def enter(self, name, claim):
        # The interrupt may come just after the grant, where a program would be inside its block.
        await self.cancellable(name, claim.__enter__, lambda: claim.valid and claim.release())

    async def cancellable(self, name, function, tidy_up=bool):
        gate = threading.Lock()
        state = {"thread": None, "cancelled": False}

        def cancel():
            with gate:
                state["cancelled"] = True
                if state["thread"]:
                    ident = ctypes.c_ulong(state["thread"])
                    ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, ctypes.py_object(KeyboardInterrupt))
                    # The signal ends the system call, and Python then raises the exception.
                    signal.pthread_kill(state["thread"], signal.SIGUSR1)

        def work():
            try:
                with gate:
                    if state["cancelled"]:
                        raise KeyboardInterrupt
                    state["thread"] = threading.get_ident()
                try:
                    function()
                finally:
                    with gate:
                        state["thread"] = None
            except KeyboardInterrupt:
                tidy_up()
                raise asyncio.CancelledError from None

        self.waits[name] = cancel
        try:
            await in_thread(work)
        finally:
            self.waits.pop(name, None)

    def nest(self, locks):
        with ExitStack() as stack:
            for lock in locks:
                stack.enter_context(lock)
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
