"""A real, temporary cluster with one node, for testing your own code.

    with palisade.testing.Cluster() as cluster:
        client = cluster.client()

While a cluster runs, it gets the calls of every client in this process, except a client that a test creates with
another URL than `PALISADE_URL`.

With pytest, use the fixture `palisade_cluster` or `palisade_client` instead. To use a cluster that is already
running, call `Cluster.attach`.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any

from . import _fixtures
from ._answers import FORCE_RELEASE, Request
from ._bells import poll
from ._core import DEFAULT, Core, PerProcess
from ._errors import Error, Refused, quoted, unhinted
from ._exit import Exit
from ._io import BLOCKING, now, run
from ._proxies import Race
from ._settings import Settings, endpoints_of_variable
from ._sync import Client

if TYPE_CHECKING:
    from typing_extensions import Self

    from . import aio

__all__ = ["Cluster"]

# Far longer than a start or a stop takes.
_PATIENCE = 60.0
_WHICH_PROGRAM = "hint: put a current `palisade` in PATH, or set PALISADE_BIN to its path"
_CREDENTIALS = ("PALISADE_TOKEN", "PALISADE_TOKEN_FILE", "PALISADE_AUTHORITIES", "PALISADE_CLUSTER_ID")


def _is_setting(variable: str) -> bool:
    return variable.startswith("PALISADE_") and variable != "PALISADE_BIN"


def _force_release(core: Core, key: str, epoch: int) -> None:
    request = Request(FORCE_RELEASE, {"key": key, "epoch": str(epoch), "reason": "revoked by a test"})
    try:
        run(Race(core.proxies, request, core.read_terms()).finish(BLOCKING))
    except Refused as error:
        if error.code != "not_held":
            raise


class Cluster:
    """A temporary cluster that runs in a child process, `palisade dev --temporary`.

    The cluster stops and deletes its data when you call `stop`, when a `with` block ends, or when this process dies.
    """

    url: str
    """The URL of the cluster's HTTP API, suitable for `PALISADE_URL`."""
    endpoints: str
    """The address of the node, suitable for `PALISADE_ENDPOINTS`. Empty for an attached cluster."""
    _process: subprocess.Popen[bytes] | None = None
    _fixture: _fixtures.Fixture | None = None
    _is_interrupted = False
    # The credentials and the cluster ID of an attached cluster.
    _variables: Mapping[str, str] = {}

    def __init__(self) -> None:
        """Starts the cluster, and waits until it is ready.

        The program is `PALISADE_BIN` if that variable is set, or else `palisade` in `PATH`. Raises `palisade.Error` if
        the program is missing or does not start a cluster.
        """
        name = os.environ.get("PALISADE_BIN") or "palisade"
        if (program := shutil.which(name)) is None:
            raise Error(f"cannot find {quoted(name)}; {_WHICH_PROGRAM}")
        self._clients: set[PerProcess] = set()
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
                ready = json.loads(self._read_until(b"\n"))
                self.url, self.endpoints = ready["url"], ready["endpoints"]
                self._start()
            except (ValueError, LookupError, TypeError):
                self.stop()
                errors.seek(0)
                said = errors.read().decode(errors="replace").strip() or "no message"
                problem = f"`{unhinted(program)} dev --temporary` did not start a cluster ({said})"
                raise Error(f"{problem}; {_WHICH_PROGRAM}") from None
            except BaseException:
                self.stop()
                raise

    @classmethod
    def attach(cls, url: str | Iterable[str]) -> Self:
        """Returns a fixture for the running cluster whose HTTP API is at `url`. It never stops or wipes that cluster.

        The token, the CA file and the cluster ID come from the environment, as for `palisade.Client`.
        """
        cluster = object.__new__(cls)
        cluster.url, cluster.endpoints = url if isinstance(url, str) else ",".join(url), ""
        cluster._variables = {name: os.environ[name] for name in _CREDENTIALS if name in os.environ}
        cluster._clients = set()
        cluster._start()
        return cluster

    def _start(self) -> None:
        self._fixture = _fixtures.Fixture(self._settings(), self._variables, endpoints_of_variable(os.environ))
        self._fixture.start()

    def interrupt(self) -> None:
        """Kills the node, as in an outage. Locks survive if `resume` follows within their TTL.

        Raises `palisade.Error` if the cluster is attached or stopped.
        """
        self._order("interrupt", "interrupted")
        self._is_interrupted = True

    def resume(self) -> None:
        """Starts the node again after `interrupt`, with its data and its ports, and waits until it is ready."""
        self._order("resume", "running")
        self._is_interrupted = False

    def _order(self, order: str, state: str) -> None:
        if not (self._process and self._process.stdin) or self._process.poll() is not None:
            raise Error(f"cannot {order} {'a stopped' if self._process else 'an attached'} cluster")
        with suppress(BrokenPipeError):
            os.write(self._process.stdin.fileno(), f"{order}\n".encode())
        line = f'{{"state":"{state}"}}\n'.encode()
        if line not in self._read_until(line):
            raise Error(f"`palisade dev --temporary` did not {order} the cluster; {_WHICH_PROGRAM}")

    def revoke(self, key: str) -> None:
        """Takes a lock, a leadership, a job's run or the places of a pool away from all present holders.

        When the call returns, `lost` is set for the holders in this process. A holder in another process learns of the
        loss at its next renewal. Raises `palisade.Error` if nobody holds the key. Needs the permission `operate`.
        """
        with self.client() as client:
            core, first = client._core(), client.describe(key)
            if not first.holders:
                raise Error(f"cannot revoke {quoted(key)}, because nobody holds it")
            sessions: dict[int, str] = {}
            seen = first
            # A description lists only the first holders. Later epochs belong to their successors.
            while holders := [it for it in seen.holders if it.epoch <= first.epoch and it.epoch not in sessions]:
                for holder in holders:
                    _force_release(core, key, holder.epoch)
                    sessions[holder.epoch] = holder.session_id
                seen = client.describe(key)
        for session in Exit.sessions_of_process():
            # All temporary clusters have the same ID, and their sessions have the same IDs too.
            epochs = [int(ticket.epoch) for ticket in session.tickets.copy() if ticket.holds]
            if session.handle.partition(".")[0] in map(sessions.get, epochs):
                run(session.fetch_losses(BLOCKING, core.patience()))

    def _settings(self, **options: Any) -> Settings:
        return Settings(self.url, environment=self._variables, **options)

    def _read_until(self, end: bytes) -> bytes:
        assert self._process is not None and self._process.stdout is not None
        pipe, line, deadline = self._process.stdout.fileno(), b"", now() + _PATIENCE
        os.set_blocking(pipe, False)
        while end not in line and now() < deadline:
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
        return Client._of(self._new_core(options))

    def aio_client(self, **options: Any) -> aio.Client:
        """Returns a new asyncio client for this cluster. `options` are passed to `palisade.aio.Client`.

        The client ignores the environment variables. `stop` closes the client.
        """
        from . import aio

        return aio.Client._of(self._new_core(options))

    def _new_core(self, options: dict[str, Any]) -> PerProcess:
        settings = self._settings(**options)
        self._clients.add(core := PerProcess(lambda: settings))
        return core

    @contextmanager
    def as_default(self) -> Iterator[None]:
        """Names this cluster in the environment during a `with` block, so that child processes use it too.

        The functions of `palisade` get a new session for the block.
        """
        assert self._fixture is not None

        def set_variables(variables: dict[str, str]) -> None:
            for variable in [variable for variable in os.environ if _is_setting(variable)]:
                del os.environ[variable]
            os.environ.update(variables)

        with ExitStack() as stack:
            stack.callback(set_variables, {name: value for name, value in os.environ.items() if _is_setting(name)})
            # The nodes of an attached cluster are unknown, so the command line keeps its own setting.
            endpoints = self.endpoints or os.environ.get("PALISADE_ENDPOINTS")
            nodes = {"PALISADE_ENDPOINTS": endpoints} if endpoints else {}
            set_variables({**self._variables, "PALISADE_URL": self.url, **nodes})
            stack.enter_context(DEFAULT.set_aside(self._fixture))
            stack.callback(self._end_outage)
            yield

    def stop(self) -> None:
        """Frees the locks of the cluster's clients, closes them, and deletes the cluster unless it is attached."""
        try:
            self._stop()
        finally:
            if self._fixture in _fixtures.running:
                _fixtures.running.remove(self._fixture)

    def _stop(self) -> None:
        if self._process is None:
            self._close_clients()
            return
        with self._process as process:
            try:
                if process.poll() is None:
                    self._close_clients()
            finally:
                # A forked child may have kept its stdin open.
                process.terminate()
                try:
                    process.wait(_PATIENCE)
                except subprocess.TimeoutExpired:
                    process.kill()

    def _close_clients(self) -> None:
        stand_ins = list(self._fixture.stand_ins.values()) if self._fixture else []
        self._end_outage()
        for client in list(self._clients):
            client.release_and_close()
        for core in stand_ins:
            if core.pid == os.getpid():
                run(core.close(BLOCKING, frees_handles=True))

    def _end_outage(self) -> None:
        """Each client would otherwise use up its patience when it closes."""
        if self._is_interrupted and self._fixture in _fixtures.running:
            self.resume()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
