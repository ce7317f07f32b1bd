"""Gathers the calls of many callers into batches.

A caller sends only its own call, and only while nothing else is going on. A batch has a carrier in the background: a
thread of the client, or callbacks on the event loop of its calls. So whatever happens to a caller concerns nobody else.
Each event loop has lanes of its own, because it may stop at any time, and all threads share theirs.

Nothing here takes a mutex. Each step on a shared collection is atomic, and can be repeated after an interrupt.
"""

from __future__ import annotations

import copy
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from ._answers import BATCH, FREES, Request, error_of, is_blocked, pause_of
from ._attempt import Attempt
from ._errors import Failure, Refused, Unavailable
from ._io import NEVER, Io, Loop, Signal, now
from ._proxies import ANSWER_TIME, Proxies, Race, Terms
from ._records import Json
from ._routes import Route

# How many requests of a lane are in flight.
PLACES = 2
# Half of what a proxy accepts. The other half is for the releases that join a retry.
CALLS_MAX = 128
BYTES_MAX = 60 * 1024
# For how long batches stay smaller after a balancer has found one too large.
SHRUNK_TIME = 60.0
# The answer to a list can be large.
LISTS_MAX = 8
# How often an unanswered request looks at the deadlines of the calls, so that these need no timers.
TICK = 0.1
# No call runs out of time before a request has been unanswered for so many ticks. A stall of this process is one tick.
SILENT_TICKS = 4

# The lanes beside those of the shards.
LOOKUPS = "lookups"
LISTS = "lists"


class Call(Request):
    """A request of one caller. `hear` is told a refusal even if the caller has left."""

    __slots__ = ("began", "hear", "is_over", "late", "outcome", "terms", "wake")

    def __init__(self, path: str, body: Json, terms: Terms, hear: Callable[[Refused], object] | None = None) -> None:
        Request.__init__(self, path, body)
        self.terms = terms
        self.hear = hear
        self.began = now()
        # The time behind calls that were being answered is no outage, and does not count against the terms.
        self.late = 0.0
        self.is_over = False
        self.outcome: Json | Exception | None = None
        self.wake: Callable[[], object] | None = None

    def settle(self, outcome: Json | Exception) -> None:
        if self.hear and isinstance(outcome, Refused):
            self.hear(outcome)
        if not self.is_over:
            self.outcome = outcome
            if self.wake:
                self.wake()
            self.is_over = True


class Lanes:
    def __init__(self, proxies: Proxies) -> None:
        self._proxies = proxies
        self._lanes: dict[tuple[Loop | None, object], Lane] = {}

    def of(self, io: Io, name: int | str | None) -> Lane:
        """The lane of a shard, so that a dead shard holds up no other, or `LOOKUPS` or `LISTS`."""
        if lane := self._lanes.get((io.loop(), name)):
            return lane
        return self._add(io, name, None if isinstance(name, str) else name, LISTS_MAX if name == LISTS else CALLS_MAX)

    def of_slots(self, io: Io, shard: int | None) -> Lane:
        """A request for a slot has a header of its own, so it goes alone. It needs the shard of its job."""
        name = ("slots", shard)
        return self._lanes.get((io.loop(), name)) or self._add(io, name, shard, 1)

    def _add(self, io: Io, name: object, shard: int | None, calls_max: int) -> Lane:
        for known in self._lanes.copy():
            if known[0] and known[0].is_closed():
                self._lanes.pop(known, None)
        return self._lanes.setdefault((io.loop(), name), Lane(self._proxies, io, shard, calls_max))


class Lane:
    def __init__(self, proxies: Proxies, io: Io, shard: int | None, calls_max: int) -> None:
        self.proxies = proxies
        self.io = io
        self._loop = io.loop()
        self.shard = shard
        # What frees a key goes before what asks for one, or a crowd of callers would fill the session.
        self.frees: OrderedDict[Call, None] = OrderedDict()
        self.others: OrderedDict[Call, None] = OrderedDict()
        self.answered_at = -NEVER
        # Whether the last request was a batch. The next call then is unlikely to stay alone.
        self.is_crowded = False
        self._calls_max = calls_max
        self._aside = Lane(proxies, io, shard, 1) if calls_max > 1 else None
        # A smaller size of batches, and until when it holds.
        self._shrunk = (BYTES_MAX, -NEVER)
        self._by_callers: set[Call] = set()
        self._carriers: set[object] = set()
        self._is_called = False

    @property
    def is_busy(self) -> bool:
        return bool(self.is_crowded or self.frees or self.others)

    @property
    def is_idle(self) -> bool:
        return not (self.frees or self.others or self._by_callers or self._carriers)

    async def send(self, call: Call) -> Json:
        try:
            if call.terms.stop.is_set or self._takes_place(call) or not await self._gather(call):
                await self._send_alone(call)
            self._leave(call)
        except BaseException:
            self._leave(call)
            raise
        # An error that stayed in the call would be in a cycle with its traceback.
        outcome, call.outcome = call.outcome, None
        if isinstance(outcome, dict):
            return outcome
        assert outcome is not None
        try:
            raise outcome
        finally:
            del outcome

    def post(self, call: Call) -> bool:
        """Adds a call without waiting for it. Says whether it will be carried."""
        self._queue_of(call)[call] = None
        return self._call_carrier()

    def answer_all(self, answer: Json) -> None:
        for call in list(self.others):
            call.settle(answer)

    def shrink(self, size: int) -> None:
        self._shrunk = (size, now() + SHRUNK_TIME)

    def _room(self) -> tuple[int, int]:
        """How many calls and bytes a request takes."""
        size, until = self._shrunk
        return self._calls_max, size if now() < until else BYTES_MAX

    def board(self, calls: list[Call], may_overfill: bool) -> None:
        """Moves gathered calls to those of a request."""
        (most, size_max), size = self._room(), sum(call.size for call in calls)
        for queue in (self.frees, self.others):
            times = 2 if may_overfill and queue is self.frees and self._aside else 1
            while len(calls) < most * times and (call := _pop(queue)):
                if calls and size + call.size > size_max * times:
                    self._put_back([call])
                    self._call_carrier()
                    return
                if not call.is_over:
                    calls.append(call)
                    call.late, size = max(self.answered_at - call.began, 0.0), size + call.size

    def _put_back(self, calls: list[Call]) -> None:
        while calls:
            if not (call := calls.pop()).is_over:
                queue = self._queue_of(call)
                queue[call] = None
                # Another carrier may have taken it already.
                with suppress(KeyError):
                    queue.move_to_end(call, last=False)

    def set_aside(self, call: Call, error: Exception) -> None:
        """Retries a call as a plain request, which shows whether the error is the call's own."""
        if self._aside:
            self._aside.post(call)
        else:
            call.settle(error)

    def _queue_of(self, call: Call) -> OrderedDict[Call, None]:
        return self.frees if call.path in FREES else self.others

    def _takes_place(self, call: Call) -> bool:
        """The last place is left to a carrier."""
        if self.is_crowded or self.frees or self.others:
            return False
        self._by_callers.add(call)
        if len(self._by_callers) + len(self._carriers) < PLACES:
            return True
        self._by_callers.discard(call)
        return False

    async def _send_alone(self, call: Call) -> None:
        try:
            call.settle((await Race(self.proxies, call, call.terms, self.shard).finish(self.io)).answer)
        except Refused as refusal:
            call.settle(refusal.with_traceback(None))
        self.answered_at = now()

    async def _gather(self, call: Call) -> bool:
        """Waits for the outcome. Returns False if no thread can be started, so that the caller must send its call."""
        bell = self.io.bell(self._loop)
        call.wake = bell.ring_nearby
        queue = self._queue_of(call)
        queue[call] = None
        while call.outcome is None:
            if not self._call_carrier() and queue.pop(call, True) is None:
                return False
            await self.io.sleep(bell, NEVER)
            if call.outcome is None:
                # Another thread may be stuck in a signal handler just as it calls the carrier.
                self._is_called = False
        return True

    def _leave(self, call: Call) -> None:
        call.is_over = True
        self._by_callers.discard(call)
        if call in self.others or call in self.frees:
            self._queue_of(call).pop(call, None)
        self._call_carrier()

    def _has_place(self, own: int = 0) -> bool:
        carriers = len(self._carriers) - own
        return not carriers or carriers + len(self._by_callers) < PLACES

    def _call_carrier(self) -> bool:
        if self._is_called or not ((self.frees or self.others) and self._has_place()):
            return True
        is_started = False
        try:
            self._is_called = True
            is_started = self.io.start(self._carry)
        finally:
            if not is_started:
                self._is_called = False
        return is_started

    async def _let_crowd_gather(self) -> None:
        """The callers that were just answered are ready to add their next calls."""
        count = 0
        while self.is_crowded and count < (count := len(self.frees) + len(self.others)) < self._room()[0]:
            await self.io.let_others_run()

    async def _carry(self) -> None:
        self._is_called, carrier = False, object()
        calls: list[Call] = []
        try:
            while (self.frees or self.others) and self._has_place():
                self._carriers.add(carrier)
                if self._has_place(own=1):
                    await self._let_crowd_gather()
                    self.board(calls, may_overfill=False)
                if calls:
                    self.is_crowded = len(calls) > 1
                    self._call_carrier()
                    await _Flight(self, calls).fly()
                self._put_back(calls)
                self._carriers.discard(carrier)
        except GeneratorExit:
            raise
        except BaseException as error:
            # A signal handler can raise in any callback of an event loop, which may then go on.
            while calls and isinstance(error, Exception):
                self.set_aside(calls.pop(0), error)
            self._put_back(calls)
            self._carriers.discard(carrier)
            self._call_carrier()
            raise


def _pop(queue: OrderedDict[Call, None]) -> Call | None:
    try:
        return queue.popitem(last=False)[0]
    except KeyError:
        return None


class _Flight(Race):
    """The attempts of a batch. Each has the calls that are still wanted, and those that have gathered meanwhile.

    While it goes unanswered, it ends its own calls and the gathered ones, each by its own terms.
    """

    def __init__(self, lane: Lane, calls: list[Call]) -> None:
        Race.__init__(self, lane.proxies, calls[0], Terms(Signal(), NEVER), lane.shard)
        self._lane = lane
        self._calls = calls
        # How many attempts had failed when a call joined.
        self._joined: dict[Call, int] = {}
        self._ticks = 0

    async def fly(self) -> None:
        """Returns when a request has had its answer, or no call is left. Calls may remain that were not in it."""
        calls, tick = self._calls, now() + TICK
        try:
            while self._prune():
                sockets, until = self.prepare(tick)
                if not calls:
                    return
                await self._lane.io.wait(calls[0].terms.stop, until, sockets)
                if (attempt := self.read()) and self._hand_out(attempt):
                    return
                if now() >= tick:
                    self._review()
                    tick = now() + TICK
        except Refused as refusal:
            self._lane.answered_at = now()
            self._refuse(refusal.with_traceback(None))
        finally:
            self.close()

    def _prune(self) -> bool:
        self._calls[:] = self._wanted(self._calls)
        return bool(self._calls)

    def _wanted(self, calls: list[Call]) -> list[Call]:
        for call in calls:
            if call.terms.stop.is_set and not call.is_over:
                call.settle(self._proxies.unavailable(self.failures))
        return [call for call in calls if not call.is_over]

    def _has_frees(self) -> bool:
        return bool(self._lane.frees) or any(call.path in FREES and not call.is_over for call in self._calls)

    def _request_for(self, route: Route) -> Request | None:
        calls, is_paused = self._calls, now() < route.url.pause[1]
        if (self._failed or is_paused) and not self._refusal() and self._prune():
            self._joined = {call: self._joined.get(call, 0) for call in calls}
            self._lane.board(calls, may_overfill=True)
            self._joined = {call: self._joined.get(call, self._failed) for call in calls}
            self._prune()
        if is_paused:
            calls = [call for call in calls if call.path in FREES]
        return Request(BATCH, {}, calls.copy()) if len(calls) > 1 else calls[0] if calls else None

    def _hand_out(self, attempt: Attempt) -> bool:
        """Says whether all calls of the attempt are settled. The others are retried."""
        request, failure = attempt.request, None
        if isinstance(request, Call):
            request.settle(attempt.answer)
        for call, item in zip(request.parts, attempt.answer["answers"] if request.parts else ()):
            assert isinstance(call, Call)
            outcome = item["body"]
            if item["status"] >= 400:
                call.count_error(item["status"])
                outcome = error_of(outcome, call)
            if not isinstance(outcome, Failure):
                call.settle(outcome)
                self._lane.answered_at = now()
            elif outcome.is_real:
                failure = failure or outcome
                failure.pause = max(failure.pause, pause := pause_of("", item["body"]))
                failure.pauses_frees |= pause > 0 and call.path in FREES
            else:
                self._calls[:] = [other for other in self._calls if other is not call]
                self._lane.set_aside(call, outcome)
        if failure:
            self.fail(attempt, failure)
        else:
            self._lane.answered_at = now()
        return failure is None

    def _refuse(self, refusal: Refused) -> None:
        request = self.request
        if isinstance(request, Call):
            request.settle(refusal)
        elif refusal.code == "other_cluster":
            for call in self._calls + self._gathered():
                call.settle(copy.copy(refusal))
        elif is_blocked(refusal.problem):
            for call in self._calls:
                call.settle(copy.copy(refusal))
        elif refusal.code == "too_large":
            self._lane.shrink(request.size // 2)
        else:
            # One call can spoil a batch, such as with a text that is not Unicode.
            while self._calls:
                self._lane.set_aside(self._calls.pop(0), refusal)

    def _gathered(self) -> list[Call]:
        gathered = [*self._lane.frees, *self._lane.others]
        for call in gathered:
            call.late = max(self._lane.answered_at - call.began, 0.0)
        return gathered

    def _review(self) -> None:
        self._ticks += 1
        time, soonest, overdue = now(), NEVER, []
        for call in self._wanted(self._calls + self._gathered()):
            limit, outage = call.terms.limit + call.late, call.terms.outage
            if outage and outage.is_too_long(self._error):
                limit = time
            if time >= limit and self._ticks >= SILENT_TICKS:
                overdue.append(call)
            elif limit < soonest:
                soonest = limit
        if overdue:
            error = self._proxies.unavailable(self.failures)
            for call in overdue:
                call.settle(Unavailable(*error.args))
            if not self._prune():
                self.time_out()
            for path in {call.path for call in overdue}:
                self._note_given_up(path)
        self.hurry(soonest)

    def _give_up_if_due(self) -> None:
        if not self.has_failed_everywhere:
            return
        goes_on, error, time = cache(self._goes_on), self._error(), now()
        tried = {
            call
            for call in self._calls
            if self._failed - self._joined.get(call, 0) >= min(self._failed, len(self._routes()))
        }
        # A refusal is about the calls that have got it. The others get time for attempts of their own.
        for call in self._calls if self._refusal() else self._calls + self._gathered():
            _, patience, limit, is_wait, _ = call.terms
            if call not in tried:
                patience = max(patience, call.began + ANSWER_TIME)
            if not call.is_over and not goes_on(time < patience + call.late, limit != NEVER, is_wait):
                self._note_given_up(call.path)
                call.settle(copy.copy(error))
        self._prune()
