"""One request over one route."""

from __future__ import annotations

import os
from typing import Protocol

from ._answers import (
    BATCH,
    BLOCKED,
    FREES,
    OPEN,
    READS,
    RENEW,
    TIE,
    WAIT,
    WATCH,
    Request,
    check_envelope,
    error_of,
    failure_of_stranger,
    is_real,
    parse,
    pause_of,
)
from ._cluster import Cluster
from ._connection import Connection
from ._errors import Failure, Refused, refusal
from ._http import EventStream, Malformed, Response, Unanswered
from ._io import now
from ._records import Json
from ._routes import Route, Url
from ._settings import Settings

BODY_MAX = 1024 * 1024
# A grant with a note of 16 KiB, each byte escaped.
GRANT_MAX = 128 * 1024
# A page of 1,000 values of 16 KiB, each byte escaped.
PAGE_MAX = 128 * 1024 * 1024
_PAGED = ("/v1/keys/list", "/v1/jobs/runs")


class Sender(Protocol):
    settings: Settings
    cluster: Cluster

    def on_identified(self, url: Url) -> None: ...


class Attempt:
    """It never waits. Call `advance` once to send the request, and then whenever the connection may have news."""

    def __init__(self, sender: Sender, route: Route, request: Request, may_reuse: bool, key: str | None = None) -> None:
        self.route = route
        self.request = request
        self.sent = now()
        self.answer: Json = {}
        # The cluster that has answered, if that is known.
        self.cluster: str | None = None
        # Of a watch or a tie, this is the beginning of the stream.
        self.body = bytearray()
        # There is none until DNS has answered.
        self.connection: Connection | None = None
        self._sender = sender
        self._path = path = request.path
        self._id = ""
        # A key to watch if the answer names no cluster. Without a key, the answer says nothing about the cluster.
        self._key = key
        self._inquiry: _Inquiry | None = None
        self.is_reused = may_reuse and path not in (WATCH, TIE)
        if route.address is None:
            route.url.look_up()

    @property
    def awaited(self) -> Connection | None:
        """The connection on which the next news will arrive."""
        return self._inquiry.watch.connection if self._inquiry else self.connection

    def close(self) -> None:
        if self._inquiry:
            self._inquiry.watch.close()
        if self.connection:
            self.connection.close()

    def advance(self) -> bool:
        """Says whether a real success has come. Raises `Refused` for a real refusal, and `Failure` for all else."""
        if self._inquiry and self.connection:
            return self._inquire(self._inquiry, self.connection.response)
        if self.connection is None:
            self._send()
            return False
        self.body += self.connection.read()
        response = self.connection.response
        if response.status == 408 and self.is_reused and b"palisade-answer" not in response.fields:
            raise Unanswered
        if len(self.body) > BODY_MAX and (response.status != 200 or len(self.body) > self._body_max()):
            raise Malformed("the response is too large")
        return bool(response.status) and self._check(response)

    def _body_max(self) -> int:
        if self._path == BATCH:
            return sum(PAGE_MAX if call.path in _PAGED else BODY_MAX for call in self.request.parts)
        if self._path == WAIT:
            return GRANT_MAX * len(self.request.parts)
        return PAGE_MAX if self._path in READS else BODY_MAX

    def _send(self) -> None:
        if self.route.address is None:
            self.route = self.route.url.first_route() or self.route
        if (address := self.route.address) is None:
            return
        settings, endpoint = self._sender.settings, self.route.url.endpoint
        self._id, data = os.urandom(8).hex(), self.request.data
        head = (
            f"POST {endpoint.prefix}{self._path} HTTP/1.1\r\nHost: {endpoint.authority}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\nPalisade-Request: {self._id}\r\n"
            f"Accept-Encoding: identity\r\n{self._sender.cluster.header}{settings.authorization()}"
            f"{self.request.header}\r\n"
        )
        self.connection = self.route.take(self._path in (OPEN, RENEW)) if self.is_reused else None
        if self.connection is None:
            self.is_reused = False
            self.route.url.look_up()
            tls = settings.tls() if settings.tls and endpoint.scheme == "https" else None
            self.connection = Connection(address, tls, endpoint.host)
        self.request.count_attempt()
        self.connection.send(head.encode() + data)

    def _check(self, response: Response) -> bool:
        is_named, status = check_envelope(response, self._id), response.status
        if status == 200 and self._path == WATCH:
            if response.fields.get(b"content-type", b"").partition(b";")[0].strip() != b"text/event-stream":
                raise failure_of_stranger(status)
            return self._identify(response, is_named)
        if not response.done and not (status == 200 and self._path == TIE and b"\n" in self.body):
            return False
        answer = parse(self.body)
        if answer is None or not is_real(self.request, status, answer, is_named):
            if status in (*BLOCKED, 413) and self._path in (BATCH, WAIT):
                self.close()
                raise refusal({"code": "too_large" if status == 413 else "no_route", "status": status})
            failure = failure_of_stranger(status)
            failure.status, failure.pause, failure.pauses_frees = status, pause_of(response, None), True
            raise failure
        self.answer = answer
        return self._identify(response, is_named)

    def _identify(self, response: Response, is_named: bool) -> bool:
        """A proxy of an older release serves callers of any cluster, so its answer waits until a watch shows its ID."""
        cluster, route, status = self._sender.cluster, self.route, response.status
        named = response.fields.get(b"palisade-cluster", b"")[:64].decode("ascii", "ignore") or None
        if status == 421 and self.answer["code"] == "other_cluster":
            raise cluster.reject(route.url, named)
        # A failed check would close the connection of a tie, which releases the locks.
        is_final = self._path != TIE if status < 400 else isinstance(error_of(self.answer, self.request), Refused)
        if not (named or is_named) and is_final and self._key and (cluster.id or cluster.pin):
            if not cluster.id:
                cluster.warn_unchecked(route.url, "use the 16-digit cluster ID that `palisade status` prints")
            elif self._path != OPEN and route.cluster in (cluster.id, ""):
                named = route.cluster or None
            else:
                self._inquiry = _Inquiry(Attempt(self._sender, route, Request(WATCH, {"key": self._key}), False))
                return self._inquire(self._inquiry, response)
        return self._accept(response, named)

    def _inquire(self, inquiry: _Inquiry, response: Response) -> bool:
        try:
            if not (named := inquiry.advance()):
                return False
            self.route.cluster = named
        except Refused as error:
            remedy = f"allow this client to watch {self._key!r} (the watch failed with {error.code})"
            self._sender.cluster.warn_unchecked(self.route.url, remedy)
            named, self.route.cluster = None, "" if error.code == "not_allowed" else None
        inquiry.watch.close()
        self._inquiry = None
        return self._accept(response, named)

    def _accept(self, response: Response, named: str | None) -> bool:
        self.cluster = named
        if self._sender.cluster.admit(self.route.url, named, response.status < 300 and bool(self._key)):
            self._sender.on_identified(self.route.url)
        error = error_of(self.answer, self.request) if response.status >= 400 else None
        if isinstance(error, Failure):
            error.pause = pause_of(response, self.answer)
            error.pauses_frees = any(part.path in FREES for part in (self.request, *self.request.parts))
        elif self._path != TIE and (error or self._path != WATCH) and self.connection:
            kept, self.connection = self.connection, None
            if response.reusable:
                self.route.keep(kept, self._path in (OPEN, RENEW))
        if response.status == 401:
            self._sender.settings.on_unauthenticated()
        if error:
            self.request.count_error(response.status)
            raise error
        return True


class _Inquiry:
    """Reads the cluster ID from the first cursor of a watch."""

    def __init__(self, watch: Attempt) -> None:
        self.watch = watch
        self._events: EventStream | None = None

    def advance(self) -> str | None:
        """Returns the ID once it has arrived. Raises as an attempt does."""
        watch = self.watch
        if self._events is None and not watch.advance():
            return None
        assert watch.connection is not None
        body = watch.connection.read() if self._events else bytes(watch.body)
        self._events = self._events or EventStream()
        for message in self._events.feed(body):
            if message.id and len(digits := message.id[2:18]) == 16:
                return "".join(digits[at : at + 2] for at in range(14, -1, -2)).lower()
            if message.event == "error":
                problem = parse(message.data) or {}
                if problem.get("code") == "not_allowed":
                    raise refusal(problem)
                raise Failure(f"the proxy ended the watch before it showed its cluster ID ({problem.get('code')})")
        if watch.connection.response.done:
            raise Failure("the proxy ended the watch before it showed its cluster ID")
        return None
