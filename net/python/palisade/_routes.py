"""The ways to the cluster: URLs, their addresses, and the connections that are kept for each."""

from __future__ import annotations

import socket
from collections import deque

from ._connection import Address, Connection
from ._errors import Failure
from ._io import NEVER, Signal, now
from ._runtime import original, spawn
from ._settings import Endpoint

# No more are kept than were needed at one time.
IDLE_MAX = 256


class Route:
    """One address of a URL. A name that DNS has not yet answered for has one route without an address."""

    def __init__(self, url: Url, address: Address | None) -> None:
        self.url = url
        self.address = address
        # Renewals have connections of their own, so that other calls cannot leave them without one.
        self._idle: dict[bool, deque[Connection]] = {of_lease: deque(maxlen=IDLE_MAX) for of_lease in (False, True)}

    def __str__(self) -> str:
        is_one_of_several = self.address and len(self.url.routes) > 1
        return f"{self.url} at {self.address[1][0]}" if self.address and is_one_of_several else str(self.url)

    def take(self, of_lease: bool) -> Connection | None:
        try:
            return self._idle[of_lease].pop()
        except IndexError:
            return None

    def keep(self, connection: Connection, of_lease: bool) -> None:
        self._idle[of_lease].append(connection)

    def drop_connections(self) -> None:
        for idle in self._idle.values():
            idle.clear()


class Url:
    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        fixed = _fixed_addresses(endpoint)
        self.routes = [Route(self, address) for address in fixed] or [Route(self, None)]
        self.failure: Failure | None = None
        self.failed_at = -NEVER
        # From when and until when its server wants no requests.
        self.pause = self.pause_of_frees = (-NEVER, -NEVER)
        self._is_name = not fixed
        self._lookup: Signal | None = None
        self._lookup_failure = ""

    def __str__(self) -> str:
        return str(self.endpoint)

    def look_up(self) -> None:
        """The resolver has no timeout, so it gets a thread. Known addresses serve while it works or fails."""
        if self._is_name and (self._lookup is None or self._lookup.is_set):
            done = Signal()
            if not spawn("resolver", lambda: self._resolve(done)):
                self._resolve(done)
            self._lookup = done

    def first_route(self) -> Route | None:
        """None while the first lookup is under way."""
        is_over = self._lookup is not None and self._lookup.is_set
        if (route := self.routes[0]).address:
            return route
        if is_over:
            raise Failure(f"cannot resolve the host name: {self._lookup_failure}")
        return None

    def _resolve(self, done: Signal) -> None:
        try:
            rows = original("socket", "getaddrinfo")(self.endpoint.host, self.endpoint.port, type=socket.SOCK_STREAM)
            found = dict.fromkeys((row[0], row[4]) for row in rows)
            # Known addresses keep their order, which DNS may shuffle.
            routes = {route.address: route for route in self.routes if route.address in found}
            new = [Route(self, address) for address in found if address not in routes]
            self.routes = [*routes.values(), *new] or self.routes
        except (OSError, UnicodeError) as error:
            self._lookup_failure = str(error)
        finally:
            done.set()


def _fixed_addresses(endpoint: Endpoint) -> list[Address]:
    if endpoint.scheme == "unix":
        return [(socket.AF_UNIX, endpoint.host)]
    if endpoint.host == "localhost":
        return [(socket.AF_INET, ("127.0.0.1", endpoint.port)), (socket.AF_INET6, ("::1", endpoint.port))]
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            socket.inet_pton(family, endpoint.host)
        except OSError:
            continue
        return [(family, (endpoint.host, endpoint.port))]
    return []


class Routes:
    """A client stays with one route until that fails."""

    def __init__(self, endpoints: tuple[Endpoint, ...]) -> None:
        self.urls = [Url(endpoint) for endpoint in endpoints]
        self.preferred = self.urls[0].routes[0]

    def in_order(self) -> list[Route]:
        routes, preferred = [route for url in self.urls for route in url.routes], self.preferred
        if routes[0] is preferred:
            return routes
        # DNS may have taken the address away.
        same_url = [at for at, route in enumerate(routes) if route.url is preferred.url]
        first = routes.index(preferred) if preferred in routes else same_url[0]
        return routes[first:] + routes[:first]

    def fail(self, route: Route, failure: Failure) -> None:
        """Behind a balancer, a new connection may find a better proxy."""
        route.drop_connections()
        url = route.url
        # A copy, because a traceback would keep the caller's objects alive.
        url.failure, url.failed_at = Failure(*failure.args), now()
        if failure.pause:
            url.pause = (now(), now() + failure.pause)
            if failure.pauses_frees:
                url.pause_of_frees = url.pause
        routes = self.in_order()
        if routes[0] is route:
            self.preferred = routes[1 % len(routes)]

    def drop_connections(self) -> None:
        for route in self.in_order():
            route.drop_connections()
