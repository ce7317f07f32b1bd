"""A client's arguments and environment, read as people type them, and checked."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from ssl import SSLContext

Path = str | os.PathLike[str]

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
        return f"unix:{self.host}" if self.scheme == "unix" else f"{self.scheme}://{self.authority}{self.prefix}"


def endpoints(urls: str | Iterable[str]) -> tuple[Endpoint, ...]:
    text = urls if isinstance(urls, str) else ",".join(urls)
    found = tuple(dict.fromkeys(_endpoint(url.strip()) for url in text.split(",") if url.strip()))
    if not found:
        raise ValueError("no URL is given: name a proxy, such as http://127.0.0.1:7701")
    return found


def _endpoint(url: str) -> Endpoint:
    if url[:6].lower() == "unix:/":
        return Endpoint("unix", "/" + url[6:].strip("/"))
    if "@" in url:
        raise ValueError("a URL of Palisade has no user or password: give token=, token_file= or PALISADE_TOKEN_FILE")
    if parts := re.fullmatch(_URL, url):
        scheme = (parts[1] or "http").lower()
        port = int(parts[3] or (443 if scheme == "https" else 80))
        if 0 < port < 65536:
            return Endpoint(scheme, parts[2].strip("[]").lower(), port, parts[4])
    raise ValueError(f"{url!r} is no URL of a proxy: give http://HOST:PORT, https://HOST:PORT or unix:/PATH, by commas")


def _authorization(token: str, source: str) -> str:
    token = token.lstrip("\ufeff").strip()
    if not re.fullmatch(r"[!-~]+", token):
        raise ValueError(f"{source} is no token: a token is one line of ASCII without blanks")
    return f"Authorization: Bearer {token}\r\n"


def _text(path: Path, size: int = -1) -> str:
    """As the command line reads it: PowerShell's `>` writes UTF-16, and `cat` leaves byte order marks in the middle."""
    with open(path, "rb") as file:
        saved = file.read(size)
    return saved.decode("utf-16" if saved.startswith(b"\xff\xfe") else "utf-8", "replace").replace("\ufeff", "")


class _TokenFile:
    def __init__(self, path: Path) -> None:
        self._path = os.path.abspath(os.path.expanduser(path))
        self._version: object = None
        self._header = ""
        try:
            self._read()
        except OSError as error:
            raise ValueError(f"cannot read the token file {self._path}: {error.strerror}") from None

    def _read(self) -> None:
        stat = os.stat(self._path)
        version = (stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns)
        if version != self._version:
            self._header = _authorization(_text(self._path, 8192), f"the content of {self._path}")
            self._version = version

    def header(self) -> str:
        # A file that is being replaced may be absent or empty for a moment.
        with suppress(OSError, ValueError):
            self._read()
        return self._header


def _tls(authorities: Path | None) -> SSLContext:
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authorities is None:
        context.load_default_certs()
        return context
    try:
        context.load_verify_locations(cadata=_text(os.path.expanduser(authorities)).encode("ascii", "ignore").decode())
    except (OSError, ValueError) as error:
        raise ValueError(f"cannot read PEM certificates of authorities from {authorities}: {error}") from None
    return context


def _variable(name: str) -> str | None:
    return os.environ.get(name, "").strip() or None


class Settings:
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
    ) -> None:
        self.endpoints = endpoints((_variable("PALISADE_URL") or DEFAULT_URL) if url is None else url)
        self.ttl, self.owner, self.tied, self.patience = ttl, owner, tied, patience
        schemes = {endpoint.scheme for endpoint in self.endpoints}
        if not 0.5 <= ttl <= 3600:
            raise ValueError(f"ttl is in seconds and lies between 0.5 and 3600, not {ttl}")
        if not patience >= 0:
            raise ValueError(f"patience is in seconds and at least 0, not {patience}")
        if tied and "unix" not in schemes:
            raise ValueError("tied=True needs a unix:/PATH among the URLs: over TCP a close proves no death")
        if token is not None and token_file is not None:
            raise ValueError("give token or token_file, not both")
        if token is None and token_file is None:
            token_file = _variable("PALISADE_TOKEN_FILE")
        self._token = "" if token is None else _authorization(token, "the argument token")
        if token is None and token_file is None and (text := _variable("PALISADE_TOKEN")):
            self._token = _authorization(text, "PALISADE_TOKEN")
        self._token_file = None if token_file is None else _TokenFile(token_file)
        for endpoint in self.endpoints:
            if self.authorization() and not endpoint.is_private:
                raise ValueError(f"the token would go to {endpoint} unencrypted: use https://")
        self.tls = _tls(authorities or _variable("PALISADE_AUTHORITIES")) if "https" in schemes else None

    def authorization(self) -> str:
        """The line of the header, or nothing."""
        return self._token_file.header() if self._token_file else self._token
