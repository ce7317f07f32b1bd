"""A client's arguments and environment, read as people type them, and checked."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

from . import _fixtures
from ._credentials import Path, Reloading, authorization, tls_context
from ._errors import quoted, unhinted
from ._runtime import WARNING, log

if TYPE_CHECKING:
    from ssl import SSLContext

DEFAULT_URL = "127.0.0.1:7701,127.0.0.1:7702,127.0.0.1:7703"
_URL = r"(?ia)(?:(https?)://)?(\[[0-9a-f:.]+\]|[\w.-]+)(?::(\d{1,5}))?((?:/[\w.~%-]+)*)/*"


class Endpoint(NamedTuple):
    """Where a proxy is. On a Unix socket, `host` is the path."""

    scheme: str
    host: str
    port: int = 0
    prefix: str = ""

    @property
    def authority(self) -> str:
        if self.scheme == "unix":
            return "localhost"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_private(self) -> bool:
        """Whether nobody else can read what is sent there."""
        if self.scheme != "http" or self.host in ("localhost", "::1"):
            return True
        try:
            return socket.inet_pton(socket.AF_INET, self.host)[0] == 127
        except OSError:
            return False

    def __str__(self) -> str:
        url = f"unix:{self.host}" if self.scheme == "unix" else f"{self.scheme}://{self.authority}{self.prefix}"
        return unhinted(url)


def endpoints(urls: str | Iterable[str]) -> tuple[Endpoint, ...]:
    text = urls if isinstance(urls, str) else ",".join(urls)
    found = tuple(dict.fromkeys(_endpoint(url.strip()) for url in text.split(",") if url.strip()))
    if not found:
        raise ValueError("the list of URLs is empty; hint: pass a URL such as http://127.0.0.1:7701")
    return found


def _endpoint(url: str) -> Endpoint:
    if url[:6].lower() == "unix:/":
        if not hasattr(socket, "AF_UNIX"):
            raise ValueError(
                f"cannot use {quoted(url)} because this system has no Unix sockets; hint: use http://HOST:PORT"
            )
        return Endpoint("unix", "/" + url[6:].strip("/"))
    if "@" in url:
        raise ValueError("a URL cannot contain a user name or password; hint: pass a token, or set PALISADE_TOKEN_FILE")
    if parts := re.fullmatch(_URL, url):
        scheme = (parts[1] or "http").lower()
        port = int(parts[3] or (443 if scheme == "https" else 80))
        if 0 < port < 65536:
            return Endpoint(scheme, parts[2].strip("[]").lower(), port, parts[4])
    advice = "use http://HOST:PORT, https://HOST:PORT or unix:/PATH, and separate URLs with commas"
    raise ValueError(f"invalid URL {quoted(url)}; hint: {advice}")


def endpoints_of_variable(environment: Mapping[str, str]) -> frozenset[Endpoint]:
    with suppress(ValueError):
        return frozenset(endpoints(environment.get("PALISADE_URL", "")))
    return frozenset()


def _default_url(has_nodes: bool) -> str | Iterable[str]:
    """A program that is meant for another cluster must not take its locks from a local `palisade dev`."""
    if not has_nodes:
        return DEFAULT_URL
    for fixture in _fixtures.running[-1:]:
        return map(str, fixture.endpoints)
    raise ValueError(
        "PALISADE_ENDPOINTS is set, but this library needs PALISADE_URL; "
        "hint: set PALISADE_URL to the URL of the cluster's HTTP API"
    )


def seconds(name: str, value: float) -> float:
    try:
        if value >= 0:
            return value
    except TypeError:
        advice = "; hint: call total_seconds() on the value" if hasattr(value, "total_seconds") else ""
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}{advice}") from None
    raise ValueError(f"{name} must be at least 0 seconds, not {value}")


def _pin(given: str | None, variable: str | None) -> str | None:
    source, text = ("cluster_id", given) if given else ("PALISADE_CLUSTER_ID", variable or "")
    pin = str(text).strip().lower()
    if pin and not re.fullmatch(r"[0-9a-f]{16}|[0-9a-f]{32}(-[0-9a-f]{16})?", pin):
        raise ValueError(
            f"invalid {source} {quoted(text)}; hint: use the 16 hexadecimal digits that `palisade status` prints"
        )
    return pin or None


def _fences(lines: str) -> list[str]:
    """The last line comes first. A line that is not a fence would make the cluster refuse the others too."""
    found = (re.fullmatch(r".+(?:@|%40)([0-9]{1,19})/([0-9]{1,19})", line) for line in reversed(lines.split("\n")))
    return [line[0] for line in found if line and line[0].isprintable() and 0 < int(line[2]) <= int(line[1]) < 2**63]


class Settings:
    # Whether a session is renewed even after its lease has run out.
    is_persistent = False

    def __init__(
        self,
        url: str | Iterable[str] | None = None,
        ttl: float = 30.0,
        owner: str | None = None,
        tied: bool = False,
        token: str | None = None,
        token_file: Path | None = None,
        authorities: Path | None = None,
        patience: float = 10.0,
        cluster_id: str | None = None,
        close_grace: float = 5.0,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        variables = os.environ if environment is None else environment

        def variable(name: str) -> str | None:
            return variables.get(name, "").strip() or None

        self.has_url = url is not None or bool(variable("PALISADE_URL"))
        has_own_url = url is not None
        if url is None:
            url = variable("PALISADE_URL") or _default_url(bool(variable("PALISADE_ENDPOINTS")))
        self.endpoints = endpoints(url)
        # Whether it is the application's own client, and not one that a test has pointed at another cluster.
        self.is_ambient = not (
            has_own_url and _fixtures.has_started and endpoints_of_variable(variables).isdisjoint(self.endpoints)
        )
        self.ttl, self.owner, self.tied, self.patience = ttl, owner, tied, seconds("patience", patience)
        self.close_grace = seconds("close_grace", close_grace)
        self.pin = _pin(cluster_id, variable("PALISADE_CLUSTER_ID"))
        # The fences of the commands around this process.
        self.holding = _fences(variable("PALISADE_HOLDING") or "")
        schemes = {endpoint.scheme for endpoint in self.endpoints}
        if not 0.5 <= seconds("ttl", ttl) <= 3600:
            raise ValueError(f"ttl must be between 0.5 and 3600 seconds, not {ttl}")
        if tied and "unix" not in schemes:
            raise ValueError("a tied client needs a proxy on this host; hint: add the proxy's unix:/PATH URL")
        if token is not None and token_file is not None:
            raise ValueError("token= and token_file= cannot be used together")
        if token is None and token_file is None:
            token_file = variable("PALISADE_TOKEN_FILE")
        self._token = "" if token is None else authorization(token, "the token argument")
        if token is None and token_file is None and (text := variable("PALISADE_TOKEN")):
            self._token = authorization(text, "PALISADE_TOKEN")
        self._token_file = None if token_file is None else Reloading(token_file, "token file", authorization, True)
        authorities = authorities or variable("PALISADE_AUTHORITIES")
        for endpoint in self.endpoints:
            if (self._token or self._token_file) and not endpoint.is_private:
                raise ValueError(f"cannot send the token unencrypted to {endpoint}; hint: use https:// or unix:")
            if authorities and not endpoint.is_private:
                log(WARNING, "a CA file is set, but %s is not encrypted; hint: use https://", endpoint)
        self.tls = tls_context(authorities) if "https" in schemes else None
        self._authorities = authorities

    def at(self, fixture: _fixtures.Fixture) -> Settings:
        """The same options, with the address and the credentials of a fixture."""
        options: dict[str, Any] = {name: getattr(self, name) for name in ("ttl", "owner", "patience", "close_grace")}
        return type(self)(map(str, fixture.endpoints), environment=fixture.variables, **options)

    @cached_property
    def gate_tls(self) -> Callable[[], SSLContext]:
        """A gate can have TLS although no proxy has."""
        return self.tls or tls_context(self._authorities)

    def authorization(self) -> str:
        """The value of the header, or nothing."""
        return self._token_file.get() if self._token_file else self._token

    def on_unauthenticated(self) -> None:
        """Is called when a proxy has rejected the token."""
