"""A real, temporary cluster with one node, for testing your own code.

    with palisade.testing.Cluster() as cluster:
        client = cluster.client()

With pytest, use the fixture `palisade_cluster` or `palisade_client` instead.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import weakref
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any, TypeVar

from ._bells import poll
from ._core import DEFAULT, PerProcess
from ._errors import Error
from ._handles import BaseClient
from ._io import now
from ._settings import Settings
from ._sync import Client

if TYPE_CHECKING:
    from typing_extensions import Self

    from . import aio

__all__ = ["Cluster"]

C = TypeVar("C", bound=BaseClient)

# Far longer than a start or a stop takes.
_PATIENCE = 60.0


def _is_setting(variable: str) -> bool:
    return variable.startswith("PALISADE_") and variable != "PALISADE_BIN"


class Cluster:
    """A temporary cluster that runs in a child process, `palisade dev --temporary`.

    The cluster stops and deletes its data when you call `stop`, when a `with` block ends, or when this process dies.
    """

    url: str
    """The URL of the cluster's HTTP API, suitable for `PALISADE_URL`."""
    endpoints: str
    """The address of the node, suitable for `PALISADE_ENDPOINTS`."""

    def __init__(self) -> None:
        """Starts the cluster, and waits until it is ready.

        The program is `PALISADE_BIN` if that variable is set, or else `palisade` in `PATH`. Raises `palisade.Error` if
        the program is missing or does not start a cluster.
        """
        name = os.environ.get("PALISADE_BIN") or "palisade"
        if (program := shutil.which(name)) is None:
            raise Error(
                f"cannot find {name!r}; hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path"
            )
        self._clients: weakref.WeakSet[PerProcess] = weakref.WeakSet()
        environment = {variable: value for variable, value in os.environ.items() if not _is_setting(variable)}
        with tempfile.TemporaryFile() as errors:
            self._process = subprocess.Popen(
                [program, "dev", "--temporary"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env=environment,
                # Ctrl-C in a debugger must not stop it.
                start_new_session=True,
            )
            try:
                ready = json.loads(self._first_line())
                self.url, self.endpoints = ready["url"], ready["endpoints"]
            except (ValueError, LookupError, TypeError):
                self.stop()
                errors.seek(0)
                said = errors.read().decode(errors="replace").strip() or "no message"
                advice = "put a current `palisade` in PATH, or set PALISADE_BIN to its path"
                raise Error(f"`{program} dev --temporary` did not start a cluster ({said}); hint: {advice}") from None
            except BaseException:
                self.stop()
                raise

    def _first_line(self) -> bytes:
        assert self._process.stdout is not None
        pipe, line, deadline = self._process.stdout.fileno(), b"", now() + _PATIENCE
        os.set_blocking(pipe, False)
        while b"\n" not in line and now() < deadline:
            poll([(pipe, False)], max(deadline - now(), 0.0))
            with suppress(BlockingIOError):
                if not (more := os.read(pipe, 4096)):
                    break
                line += more
        return line

    def client(self, **options: Any) -> Client:
        """Returns a new blocking client for this cluster. `options` are passed to `palisade.Client`.

        The client ignores the environment variables. `stop` closes the client.
        """
        return self._client(Client, options)

    def aio_client(self, **options: Any) -> aio.Client:
        """Returns a new asyncio client for this cluster. `options` are passed to `palisade.aio.Client`.

        The client ignores the environment variables. `stop` closes the client.
        """
        from . import aio

        return self._client(aio.Client, options)

    def _client(self, kind: type[C], options: dict[str, Any]) -> C:
        settings, client = Settings(self.url, environment={}, **options), object.__new__(kind)
        client._core = PerProcess(lambda: settings)
        self._clients.add(client._core)
        return client

    @contextmanager
    def as_default(self) -> Iterator[None]:
        """Makes this cluster the default for the duration of a `with` block.

        In the block, the functions of `palisade`, new clients and child processes all use this cluster. A client that
        was created earlier keeps its own URL.
        """

        def set_variables(variables: dict[str, str]) -> None:
            for variable in [variable for variable in os.environ if _is_setting(variable)]:
                del os.environ[variable]
            os.environ.update(variables)

        with ExitStack() as stack:
            stack.callback(set_variables, {name: value for name, value in os.environ.items() if _is_setting(name)})
            set_variables({"PALISADE_URL": self.url, "PALISADE_ENDPOINTS": self.endpoints})
            stack.enter_context(DEFAULT.set_aside(lambda: Settings(self.url, environment={})))
            yield

    def stop(self) -> None:
        """Closes the cluster's clients, stops the cluster, and waits until its data is deleted."""
        with self._process as process:
            try:
                if process.poll() is None:
                    for client in list(self._clients):
                        client.close()
            finally:
                # A forked child may have kept its stdin open.
                process.terminate()
                try:
                    process.wait(_PATIENCE)
                except subprocess.TimeoutExpired:
                    process.kill()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
