"""The token and the CAs, from files that may change."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Generic, TypeVar, Union

from ._errors import unhinted
from ._runtime import WARNING, log, raise_if_foreign

if TYPE_CHECKING:
    from ssl import SSLContext

T = TypeVar("T")
Path = Union[str, os.PathLike[str]]

FILE_MAX = 4 * 1024 * 1024
# OpenSSL's flag to trust an intermediate CA. Python 3.9 lacks the name `ssl.VERIFY_X509_PARTIAL_CHAIN`.
PARTIAL_CHAIN = 0x80000
EXPOSED = (
    "other users can access the file; hint: run `chmod 600` on the file, and replace the token if others may have read "
    "it. In Kubernetes, set `defaultMode: 0440` and `fsGroup`. To accept the file, set PALISADE_OPEN_SECRETS=yes"
)


def authorization(token: str, source: str) -> str:
    token = token.lstrip("\ufeff").strip()
    if not re.fullmatch(r"[!-~]{1,8192}", token):
        raise ValueError(f"cannot use {source}: a token must be one word of printable ASCII")
    return f"Bearer {token}"


def tls_context(authorities: Path | None) -> Callable[[], SSLContext]:
    import ssl

    def new_context() -> SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= PARTIAL_CHAIN
        context.hostname_checks_common_name = False
        return context

    def trusting(text: str, source: str) -> SSLContext:
        context = new_context()
        try:
            context.load_verify_locations(cadata=text.encode("ascii", "ignore").decode())
        except (ssl.SSLError, ValueError) as error:
            problem = f"cannot use {source}: the file has no valid certificate ({error})"
            raise ValueError(f"{problem}; hint: use a PEM file such as the cluster's ca.crt") from None
        return context

    if authorities is not None:
        return Reloading(authorities, "CA file", trusting, False).get
    system = new_context()
    system.load_default_certs()
    return lambda: system


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read(FILE_MAX)


def _text(saved: bytes, source: str) -> str:
    # UTF-16 without a byte order mark is valid UTF-8 with many zeros.
    if b"\0" not in saved:
        with suppress(UnicodeDecodeError):
            # `cat` leaves byte order marks in the middle too.
            return saved.decode().replace("\ufeff", "")
    raise ValueError(f"cannot use {source}: the file is not UTF-8 text; hint: save the file as UTF-8")


def _is_left_open(path: str, status: os.stat_result) -> bool:
    """Whether the command line would refuse this secret. It accepts secrets as platforms mount them."""
    if not (hasattr(os, "geteuid") and hasattr(os, "statvfs")):
        # On Windows, the mode does not show who can access a file.
        return False
    mode, user = status.st_mode, os.geteuid()
    is_exposed = stat.S_ISREG(mode) and mode & (0o037 if status.st_uid == 0 else 0o077)
    if not is_exposed or os.statvfs(path).f_flag & os.ST_RDONLY:
        return False
    is_given = not mode & 0o200 or user not in (status.st_uid, 0)
    is_wanted = os.environ.get("PALISADE_OPEN_SECRETS", "").strip() in ("yes", "true", "on", "1")
    return not is_wanted and bool(mode & 0o022 or not is_given)


def _is_pipe(status: os.stat_result) -> bool:
    return stat.S_ISFIFO(status.st_mode) or stat.S_ISCHR(status.st_mode)


@cache
def _read_pipe(path: str, _inode: int) -> bytes:
    """A pipe is read once for all clients of the process."""
    return _read(path)


class Reloading(Generic[T]):
    """The last good content of a file."""

    def __init__(self, path: Path, kind: str, parse: Callable[[str, str], T], is_secret: bool) -> None:
        self._path = os.path.abspath(os.path.expanduser(path))
        self._name = unhinted(f"the {kind} {self._path}")
        self._parse, self._is_secret = parse, is_secret
        self._version: object = None
        self._is_failing = False
        try:
            status = os.stat(self._path)
            if _is_pipe(status):
                self._content = parse(_text(_read_pipe(self._path, status.st_ino), self._name), self._name)
            self._load()
        except OSError as error:
            raise_if_foreign(error)
            raise ValueError(f"cannot read {self._name}: {error.strerror}") from None

    def _load(self) -> None:
        status = os.stat(self._path)
        version = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
        if version != self._version and not _is_pipe(status):
            if self._is_secret and _is_left_open(self._path, status):
                raise ValueError(f"cannot use {self._name}: {EXPOSED}")
            self._content = self._parse(_text(_read(self._path), self._name), self._name)
            self._version = version

    def get(self) -> T:
        try:
            self._load()
            self._is_failing = False
        except OSError as error:
            # A file that is being replaced may be absent for a moment.
            raise_if_foreign(error)
        except ValueError as error:
            raise_if_foreign(error)
            was_failing, self._is_failing = self._is_failing, True
            if not was_failing:
                log(WARNING, "keeping the previous credentials: %s", str(error))
        return self._content
