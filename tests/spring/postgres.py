"""A PostgreSQL server that a test can crash and start again."""

import glob
import os
import shutil
import signal
from pathlib import Path

import pytest
from stores import CLIENT_PORT, Store

# PostgreSQL does not run as root.
AS_USER = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"] if os.geteuid() == 0 else []


class Postgres(Store):
    READ = ("SELECT 1",)

    def __init__(self, folder: Path) -> None:
        initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
        if not initdb:
            pytest.skip("PostgreSQL's server is not installed")
        super().__init__(folder, 1)
        self.programs = Path(initdb).resolve().parent
        self.url = f"postgresql://{self.addresses[0]}/postgres?user=postgres"
        if AS_USER:
            shutil.chown(folder, "postgres")
        self.run(*AS_USER, initdb, "--username=postgres", "--auth=trust", "--no-sync", "data")

    def command(self, node: int) -> list[str | Path]:
        address = [f"--listen_addresses={self.hosts[node]}", f"--port={CLIENT_PORT}", "--unix_socket_directories="]
        return [*AS_USER, self.programs / "postgres", "-D", "data", *address]

    def ctl(self, sql: str) -> str:
        return self.run(self.programs / "psql", self.url, "--command", sql)

    def kill(self) -> None:
        """Stops the server without a checkpoint. Unlike SIGKILL, this signal also ends the server's children."""
        while self.processes:
            with self.processes.popitem()[1] as server:
                server.send_signal(signal.SIGQUIT)
