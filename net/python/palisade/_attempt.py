"""One request over one route."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import Protocol

from ._answers import (
    BATCH,
    CLUSTER_ID,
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
from ._errors import Failure, Malformed, Unanswered, refusal
from ._http import Exchange
from ._io import NEVER, now
from ._records import Json
from ._routes import Route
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

    def join_check(self, route: Route, limit: float) -> Callable[[Route], bool] | None:
        """If the addresses need a check first, returns what says whether an attempt may be sent yet."""


class Attempt:
    """It never waits. Call `advance` once to send the request, and then whenever the connection may have news."""

    def __init__(self, sender: Sender, route: Route, request: Request, may_reuse: bool, limit: float = NEVER) -> None:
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
        self._limit = limit
        self._may_send: Callable[[Route], bool] | None = None
        self.is_reused = may_reuse and path not in (WATCH, TIE)
        if route.address is None:
            route.url.look_up()

    def close(self) -> None:
        if self.connection:
            self.connection.close()

    def advance(self) -> bool:
        """Says whether a real success has come. Raises `Refused` for a real refusal, and `Failure` for all else."""
        if self.connection is None:
            self._send()
            return False
        self.body += self.connection.read()
        response = self.connection.exchange
        if response.status == 408 and self.is_reused and not response.header("Palisade-Answer"):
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
        if not self._may_send and self._path != CLUSTER_ID:
            self._may_send = self._sender.join_check(self.route, self._limit)
        if self._may_send:
            self.is_reused = False
            if not self._may_send(self.route):
                return
        if (address := self.route.address) is None:
            return
        settings, endpoint = self._sender.settings, self.route.url.endpoint
        self._id = os.urandom(8).hex()
        headers = {"Host": endpoint.authority, "Content-Type": "application/json", "Palisade-Request": self._id}
        if cluster := self._sender.cluster.header:
            headers["Palisade-Cluster"] = cluster
        if authorization := settings.authorization():
            headers["Authorization"] = authorization
        if job := self.request.job:
            headers["Palisade-Job"] = job
        exchange = Exchange(endpoint.prefix + self._path, headers, self.request.data)
        self.connection = self.route.take(self._path in (OPEN, RENEW)) if self.is_reused else None
        if self.connection is None:
            self.is_reused = False
            self.route.url.look_up()
            tls = settings.tls() if settings.tls and endpoint.scheme == "https" else None
            self.connection = Connection(address, tls, endpoint.host)
        self.request.count_attempt()
        self.connection.send(exchange)

    def _check(self, response: Exchange) -> bool:
        is_named, status = check_envelope(response.header("Palisade-Answer"), self._id), response.status
        if status == 200 and self._path == WATCH:
            if response.header("Content-Type").partition(";")[0].strip() != "text/event-stream":
                raise failure_of_stranger(status, WATCH)
            if not is_named:
                raise failure_of_stranger(status, WATCH, lacks_only_header=True)
            return self._accept(response)
        if not response.done and not (status == 200 and self._path == TIE and b"\n" in self.body):
            return False
        answer = parse(self.body)
        fits = is_real(self.request, status, answer)
        if answer is None or not (fits and is_named):
            if status == 413 and self._path in (BATCH, WAIT):
                self.close()
                raise refusal({"code": "too_large", "status": status})
            failure = failure_of_stranger(status, self._path, lacks_only_header=fits)
            failure.status, failure.pauses_frees = status, True
            failure.pause = pause_of(response.header("Retry-After"), None)
            raise failure
        self.answer = answer
        return self._accept(response)

    def _accept(self, response: Exchange) -> bool:
        self.cluster = re.sub("[^!-~]", "", response.header("Palisade-Cluster")[:64]) or None
        if response.status == 421 and self.answer["code"] == "other_cluster":
            raise self._sender.cluster.reject(self.route.url, self.cluster)
        if self._path != CLUSTER_ID:
            self._sender.cluster.admit(self.route.url, self.cluster)
        elif response.status >= 400:
            # Only the end of the check decides on the cluster.
            self._sender.cluster.admit(self.route.url, None)
        error = error_of(self.answer, self.request) if response.status >= 400 else None
        if isinstance(error, Failure):
            error.pause = pause_of(response.header("Retry-After"), self.answer)
            error.pauses_frees = any(part.path in FREES for part in (self.request, *self.request.parts))
        elif self._path != TIE and (error or self._path != WATCH) and self.connection:
            kept, self.connection = self.connection, None
            if response.reusable and self._path != CLUSTER_ID:
                self.route.keep(kept, self._path in (OPEN, RENEW))
        if response.status == 401:
            self._sender.settings.on_unauthenticated()
        if error:
            self.request.count_error(response.status)
            raise error
        return True
