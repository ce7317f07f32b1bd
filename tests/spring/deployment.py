"""Builds the application in shop/ for either store, and runs three instances of it."""

import itertools
import os
import subprocess
import time
import zipfile
from contextlib import ExitStack
from pathlib import Path
from xml.etree import ElementTree

from stores import PATIENCE, Palisade, Store
from support import until

from journal import Journal
from postgres import Postgres

HERE = Path(__file__).parent
CHEAP_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# In seconds. The TTL is JdbcLockRegistry's default. It is also Palisade's session TTL and the job's `lockAtMostFor`.
TTL, PERIOD, MINIMUM_HOLD = 10, 2, 1


def build(target: Path, profile: str, versions: dict[str, str]) -> None:
    """Puts the application's jar and its dependencies into `target`."""
    ours = ElementTree.parse(HERE / "../../net/java/pom.xml").findtext("{*}version")
    properties = [f"-Dshop.{name}={value}" for name, value in {**versions, "palisade": ours, "target": target}.items()]
    command = ["mvn", "-B", "-q", "-pl", "shop", "-am", f"-P{profile}", "-Dmaven.test.skip", *properties, "package"]
    subprocess.run(command, cwd=HERE, env={"MAVEN_OPTS": " ".join(CHEAP_JVM), **os.environ}, check=True)


class Deployment:
    """A store and the instances that use it. The clean-up goes on the given `ExitStack`."""

    def __init__(self, stack: ExitStack, store: Store, versions: dict[str, str]) -> None:
        self.folder: Path = store.folder
        build(self.folder / "jars", type(store).__name__, versions)
        self.store = stack.enter_context(store)
        self.settings = {"shop.ttl": f"{TTL}s", "shop.period": PERIOD, "shop.minimum-hold": f"{MINIMUM_HOLD}s"}
        self.names = (f"shop-{n}" for n in itertools.count(1))
        self.instances: dict[str, subprocess.Popen[bytes]] = {}
        self.exits: dict[str, float] = {}
        stack.callback(self._kill_instances)

    def _kill_instances(self) -> None:
        for name in list(self.instances):
            self.instances[name].kill()
            self.await_exit(name)

    def await_exit(self, name: str) -> None:
        self.instances[name].wait(PATIENCE)
        del self.instances[name]
        self.exits[name] = time.time()

    def journal(self) -> Journal:
        return Journal(self.folder, self.exits)

    def make_healthy(self) -> None:
        """Starts the missing instances, and waits until each instance has taken a lock."""
        since = time.time()
        for name in itertools.islice(self.names, 3 - len(self.instances)):
            settings = [f"--{key}={value}" for key, value in {**self.settings, "shop.instance": name}.items()]
            with (self.folder / f"{name}.log").open("w") as log:
                command = ["java", *CHEAP_JVM, "-Xmx128m", "-cp", "jars/*", "shop.Shop", *settings]
                options = {"cwd": self.folder, "env": self.store.environment, "stdout": log, "stderr": log}
                self.instances[name] = subprocess.Popen(command, **options)

        def all_work() -> bool:
            assert all(process.poll() is None for process in self.instances.values()), "an instance has exited"
            return {entry.instance for entry in self.journal().find("end", "busy-order", since)} == set(self.instances)

        until(all_work)

    def occupy_leader(self) -> str | None:
        """Keeps the leader at work on the job and the busy order, and returns its name.

        Returns None if that took long, because the job's lock would then expire too soon after the fault.
        """
        leader = until(lambda: self.journal().holders("leader", time.time()))[0]
        began = self._prolong(leader, "job")
        self._prolong(leader, "busy-order")
        if time.time() - began < PERIOD / 2:
            return leader
        self.finish_work()
        until(lambda: self.journal().find("end", "job", began))
        return None

    def _prolong(self, instance: str, key: str) -> float:
        since = time.time()
        (self.folder / f"{instance}.{key}").touch()
        # The journal rounds its times down.
        return until(lambda: self.journal().find("prolonged", key, since - 0.001))[0].time

    def finish_work(self) -> None:
        """Lets prolonged work end."""
        for key in ("job", "busy-order"):
            for file in self.folder.glob(f"*.{key}"):
                file.unlink()


def on_postgres(stack: ExitStack, folder: Path, versions: dict[str, str]) -> Deployment:
    store = Postgres(folder / "postgres")
    deployment = Deployment(stack, store, versions)
    with zipfile.ZipFile(next(store.folder.glob("jars/spring-integration-jdbc-*.jar"))) as jar:
        store.ctl(jar.read("org/springframework/integration/jdbc/schema-postgresql.sql").decode())
    columns = "name varchar(64) PRIMARY KEY, lock_until timestamp, locked_at timestamp, locked_by varchar(255)"
    store.ctl(f"CREATE TABLE shedlock ({columns})")
    deployment.settings["spring.datasource.url"] = f"jdbc:{store.url}"
    return deployment


def on_palisade(stack: ExitStack, folder: Path, versions: dict[str, str]) -> Deployment:
    store = Palisade(folder / "palisade", 3)
    deployment = Deployment(stack, store, versions)
    deployment.settings |= {
        "palisade.url": ",".join(store.urls),
        "palisade.ttl": f"{TTL}s",
        "palisade.authorities": store.ca,
        "palisade.token": store.add_token("shop"),
    }
    return deployment
