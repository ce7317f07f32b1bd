"""Requests that are repeated, at one proxy after the other, until the cluster has answered."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._connection import Connection, Dialer, Unusable
from ._errors import Unavailable, refusal
from ._http import Malformed, NotHttp
from ._io import NEVER, Io, Signal, jitter, now
from ._records import Json
from ._settings import Settings

T = TypeVar("T")

# How long a proxy may take beyond the wait that it was asked for.
ANSWER_TIME = 5.0
IDLE_MAX = 32
REPEATED = (408, 429, 502, 503, 504)

_WHICH_PORT = "The HTTP API has a port of its own, 7701 to 7703 under `palisade dev`"
_decode = json.JSONDecoder().decode


class Later(OSError):
    """The proxy asks for the request again."""

    pause = 0.0


def parse(body: bytes) -> Json | None:
    try:
        parsed = _decode(body.decode())
    except (ValueError, RecursionError):
        return None
    return parsed if isinstance(parsed, dict) else None


def answer_of(status: int, body: bytes) -> Json:
    """Raises `Refused` for the cluster's last word, and `OSError` where another proxy may do better."""
    answer = parse(body)
    if status in (200, 202) and answer is not None:
        return answer
    problem = answer if answer and "code" in answer else {}
    if status in REPEATED or status >= 500:
        later = Later(problem.get("detail") or f"answered with status {status}")
        later.pause = (problem.get("retry_after_ms") or 0) / 1000
        raise later
    if problem and problem["code"] == "no_route":
        raise Unusable("has no such route: does the URL have a path too many, or is the proxy too old?")
    if problem:
        raise refusal(problem)
    if status == 200:
        raise Malformed("answered with something that is not JSON")
    if 300 <= status < 400:
        raise Unusable(f"redirects (status {status}), which is not followed: give the proxy's own URL")
    raise Unusable(f"has no such route (status {status}). Is it a node's administration port? {_WHICH_PORT}")


def _explain(error: OSError) -> str:
    if isinstance(error, NotHttp) or error.args == ("closed unanswered",):
        return f"{error}. Does it need https://, or is it a node's binary port? {_WHICH_PORT}"
    return error.strerror or str(error)


class Proxies:
    """The proxies of a client. It stays with one until that fails."""

    def __init__(self, settings: Settings) -> None:
        self.dialers = [Dialer(endpoint, settings) for endpoint in settings.endpoints]
        self._preferred = 0

    def pass_over(self, dialer: Dialer) -> None:
        if self.dialers[self._preferred] is dialer:
            self._preferred = (self.dialers.index(dialer) + 1) % len(self.dialers)

    async def persist(
        self,
        io: Io,
        attempt: Callable[[Dialer], Awaitable[T]],
        stop: Signal,
        patience: float,
        limit: float = NEVER,
        failures: dict[Dialer, OSError] | None = None,
    ) -> T:
        """Begins no round of the proxies after `patience`, and no attempt after `limit` or `stop`."""
        failures = {} if failures is None else failures
        backoff = 0.02
        while True:
            first = self._preferred
            for dialer in self.dialers[first:] + self.dialers[:first]:
                if stop.is_set or now() >= limit:
                    raise unavailable(failures)
                try:
                    return await attempt(dialer)
                except OSError as error:
                    failures[dialer] = error.with_traceback(None)
                    self.pass_over(dialer)
            is_hopeless = all(isinstance(error, (Unusable, NotHttp)) for error in failures.values())
            if is_hopeless or now() >= patience:
                raise unavailable(failures)
            asked = max((error.pause for error in failures.values() if isinstance(error, Later)), default=0.0)
            pause = min(jitter(backoff), (limit - now()) / 4 + 0.005)
            await io.wait(stop, min(now() + asked + pause, patience, limit))
            backoff = min(backoff * 2, 0.5)


def unavailable(failures: dict[Dialer, OSError]) -> Unavailable:
    each = "; ".join(f"{dialer.endpoint}: {_explain(error)}" for dialer, error in list(failures.items()))
    advice = ""
    if failures and all(isinstance(error, (ConnectionRefusedError, FileNotFoundError)) for error in failures.values()):
        advice = ". Start `palisade dev`, or set PALISADE_URL"
    return Unavailable(f"no answer from the cluster ({each or 'no time was left to ask'}){advice}")


class Pool:
    """Connections that are kept alive between requests."""

    def __init__(self, proxies: Proxies) -> None:
        self._proxies = proxies
        self._idle: dict[Dialer, deque[Connection]] = {dialer: deque(maxlen=IDLE_MAX) for dialer in proxies.dialers}

    async def call(
        self,
        io: Io,
        path: str,
        body: Json,
        stop: Signal,
        patience: float,
        limit: float,
        allow: float,
    ) -> Json:
        """Gives each attempt `allow` seconds."""

        def attempt(dialer: Dialer) -> Awaitable[Json]:
            return self.ask(io, dialer, path, body, min(now() + allow, limit))

        return await self._proxies.persist(io, attempt, stop, patience, limit)

    async def ask(self, io: Io, dialer: Dialer, path: str, body: Json, until: float) -> Json:
        request = dialer.request(path, body)
        try:
            kept = self._idle[dialer].pop()
        except IndexError:
            pass
        else:
            try:
                return await self._exchange(io, dialer, kept, request, until)
            except (TimeoutError, Later, Unusable):
                raise
            except OSError:
                # A proxy closes idle connections, which says nothing about its health.
                self._idle[dialer].clear()
        return await self._exchange(io, dialer, await dialer.connect(io, until), request, until)

    async def _exchange(self, io: Io, dialer: Dialer, connection: Connection, request: bytes, until: float) -> Json:
        try:
            await connection.send(io, request, until)
            body = await connection.read_rest(io, await connection.read_head(io, until), until)
        except BaseException as error:
            connection.close()
            if isinstance(error, TimeoutError):
                dialer.avoid(connection.address)
                self._idle[dialer].clear()
            raise
        response = connection.response
        if response.reusable and response.status < 500:
            self._idle[dialer].append(connection)
        else:
            # Behind a name or a balancer, a new connection may find a proxy that reaches the leader.
            connection.close()
            if response.status >= 500:
                dialer.avoid(connection.address)
        return answer_of(response.status, body)

    def close(self) -> None:
        for idle in self._idle.values():
            idle.clear()
