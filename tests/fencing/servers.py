"""The servers of these tests. Each has its own loopback address, and a temporary directory."""

import glob
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import textwrap
import time
from contextlib import suppress
from pathlib import Path

import psycopg
import pytest

ROOT = Path(__file__).resolve().parents[2]
PALISADE = shutil.which(os.environ.get("PALISADE_BIN") or "palisade")
STORES = os.environ.get("PALISADE_TEST_STORES", "")
# Far longer than anything takes. It only turns a hang into a failure.
PATIENCE = 120
PORT = 5003
HOSTS = (f"127.{os.getpid() // 256 % 254 + 1}.{os.getpid() % 256}.{n}" for n in itertools.count(1))
NAMES = (f"test{n}" for n in itertools.count())


def find(program, *folders):
    path = os.pathsep.join([*folders, os.environ["PATH"], "/usr/sbin", *glob.glob("/usr/lib/postgresql/*/bin")])
    return shutil.which(program, path=path) or pytest.skip(f"{program} is not installed")


def until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "it never happened"
        time.sleep(0.005)
    return result


def environment(**variables):
    """Keeps the caller's own databases, stores and clusters out of reach."""
    own = {name: value for name, value in os.environ.items() if not re.match("PG|MYSQL|AWS|PALISADE", name)}
    paths = {"PATH": f"{Path(PALISADE).parent}:{own['PATH']}", "PYTHONPATH": str(ROOT / "net/python")}
    return own | paths | {"no_proxy": "*", "NO_PROXY": "*"} | variables


def shell(script, cwd=None, check=True, **variables):
    """Returns stdout and stderr together."""
    how = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "timeout": PATIENCE}
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=cwd, env=environment(**variables), **how)
    assert not (check and done.returncode), done.stdout
    return done.stdout


def snippet(page, words):
    """The first block of code on a page of the manual that has these words."""
    blocks = re.findall(r"^ *```\S*\n(.*?)^ *```", (ROOT / "docs" / page).read_text(), re.DOTALL | re.MULTILINE)
    return next(textwrap.dedent(block) for block in blocks if words in block)


def migration(*arguments):
    return subprocess.run([PALISADE, "sql", *arguments], capture_output=True, text=True, check=True).stdout


class Server:
    """A process that runs during a `with` block."""

    STOP, REFUSES_ROOT = signal.SIGKILL, False

    def __init__(self):
        self.host, self.folder = next(HOSTS), Path(tempfile.mkdtemp())
        self.address, self.variables = f"{self.host}:{PORT}", {}
        self.user = "nobody" if self.REFUSES_ROOT and os.geteuid() == 0 else None
        if self.user:
            shutil.chown(self.folder, self.user)

    def spawn(self, *command):
        with (self.folder / "log").open("a") as log:
            how = {"cwd": self.folder, "user": self.user, "stdout": log, "stderr": log}
            return subprocess.Popen(command, env=environment(**self.variables), **how)

    def prepare(self, *command):
        assert self.spawn(*command).wait() == 0, self.log()

    def log(self):
        return (self.folder / "log").read_text()

    def probe(self):
        socket.create_connection((self.host, PORT)).close()

    def start(self):
        def is_up():
            assert self.process.poll() is None, self.log()
            with suppress(Exception):
                self.probe()
                return True

        self.process = self.spawn(*self.command)
        until(is_up)

    def stop(self):
        self.process.send_signal(self.STOP)
        self.process.wait()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()
        shutil.rmtree(self.folder)


class Postgres(Server):
    """Has the ordinary roles `owner`, `app` and `other`."""

    STOP, REFUSES_ROOT = signal.SIGQUIT, True

    def __init__(self, fsync="off"):
        super().__init__()
        initdb = Path(find("initdb")).resolve()
        self.prepare(initdb, "-N", "-Atrust", "-Upostgres", "-EUTF8", "--no-locale", "data")
        self.command = [initdb.with_name("postgres"), "-Ddata", f"-h{self.host}", f"-p{PORT}", "-k", ""]
        self.command.append(f"--fsync={fsync}")

    def administer(self, statement):
        with psycopg.connect(f"postgresql://postgres@{self.address}/postgres", autocommit=True) as db:
            db.execute(statement)

    def probe(self):
        self.administer("CREATE USER owner; CREATE USER app; CREATE USER other")

    def create(self, stack):
        name = next(NAMES)
        self.administer(f"CREATE DATABASE {name} OWNER owner")
        return Database(stack, self.host, name)


class Database:
    def __init__(self, stack, host, name):
        self.stack, self.name, self.url = stack, name, f"postgresql://owner@{host}:{PORT}/{name}"
        self.variables = {"PGHOST": host, "PGPORT": str(PORT), "PGUSER": "owner", "PGDATABASE": name}
        self.variables |= {"DATABASE_URL": self.url, "JDBC_URL": f"jdbc:postgresql://{host}:{PORT}/{name}?user=owner"}
        self.execute = self.connect().execute

    def connect(self, user="owner"):
        connection = psycopg.connect(self.url, user=user, autocommit=True)
        self.stack.callback(connection.close)
        return connection

    def value(self, *query):
        return self.execute(*query).fetchone()[0]


class Pgbouncer(Server):
    REFUSES_ROOT = True

    def __init__(self, postgres):
        super().__init__()
        (self.folder / "ini").write_text(
            f"[databases]\n* = host={postgres.host} port={PORT} user=owner\n"
            f"[pgbouncer]\nlisten_addr = {self.host}\nlisten_port = {PORT}\nunix_socket_dir =\nauth_type = any\n"
            "pool_mode = transaction\ndefault_pool_size = 4\nignore_startup_parameters = extra_float_digits\n"
        )
        self.command = [find("pgbouncer"), "ini"]


class Mysql(Server):
    def __init__(self, kind):
        super().__init__()
        common = ["--no-defaults", f"--datadir={self.folder}/data", *(["--user=root"] if os.geteuid() == 0 else [])]
        own = [f"--bind-address={self.host}", f"--port={PORT}", f"--socket={self.folder}/socket"]
        if kind == "mariadb":
            self.prepare(find("mariadb-install-db"), *common, "--auth-root-authentication-method=normal")
            self.command = [find("mariadbd"), *common, *own]
        else:
            server = find(f"{STORES}/mysqld")
            self.prepare(server, *common, "--initialize-insecure")
            self.command = [server, *common, *own, "--mysqlx=OFF"]
        # A dump with GTIDs cannot be loaded into the same server.
        self.dump = ["mariadb-dump"] if kind == "mariadb" else [f"{STORES}/mysqldump", "--set-gtid-purged=OFF"]
        self.client = f"{find('mariadb')} --no-defaults --socket={self.folder}/socket --user=root"

    def connect(self, **options):
        pymysql = pytest.importorskip("pymysql")
        return pymysql.connect(**{"unix_socket": f"{self.folder}/socket", "user": "root", **options})

    def probe(self):
        self.connect().close()

    def create(self, script):
        name = next(NAMES)
        shell(f'{self.client} -e "$SCRIPT"', SCRIPT=f"CREATE DATABASE {name}; USE {name}; {script}")
        return name


class Minio(Server):
    """Has the bucket `reports`."""

    def __init__(self):
        super().__init__()
        user, password = "tester", os.urandom(8).hex()
        self.variables = {"MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "HOME": str(self.folder)}
        self.variables |= {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
        self.client = {"STORE": f"http://{self.address}", "AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": password}
        self.client |= {"AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}
        self.command = [find("minio", STORES), "server", "data", "--address", self.address]
        session = pytest.importorskip("boto3").Session(user, password, region_name="us-east-1")
        self.direct = session.client("s3", endpoint_url=self.client["STORE"])

    def probe(self):
        super().probe()
        self.direct.create_bucket(Bucket="reports")

    def content(self):
        return self.direct.get_object(Bucket="reports", Key="daily")["Body"].read()


class Gate(Server):
    """The gate of the page on S3."""

    def __init__(self, minio, options=""):
        super().__init__()
        new_ledger, start = snippet("fencing/gate.md", "$STORE").splitlines()
        self.prepare("sh", "-c", new_ledger)
        self.variables = {"STORE": minio.client["STORE"]}
        self.command = ["sh", "-c", f"exec {start} --listen {self.address} --admin {self.host}:{PORT + 1} {options}"]

    def example(self, words):
        return snippet("fencing/gate.md", words).replace("127.0.0.1:7600", self.address)


class Cluster:
    """Palisade's nodes, which run until the stack is closed. `route` gives the address by which others reach a port."""

    def __init__(self, stack, size, program=PALISADE, route=lambda node, port: f"{node.host}:{port}"):
        self.nodes = [Server() for _ in range(size)]
        addresses = [route(node, PORT) for node in self.nodes]
        peers = ",".join(f"{number}={address}" for number, address in enumerate(addresses, 1))
        for number, node in enumerate(self.nodes, 1):
            options = [f"--node={number}", f"--peers={peers}", f"--listen={node.address}"]
            node.prepare(program, "format", "--cluster=test", *options, "data")
            config = node.folder / "data/palisade.toml"
            config.write_text(f'http = "{node.host}:{PORT + 1}"\nsegment_bytes = 4194304\n{config.read_text()}')
            node.command = [program, "serve", "data"]
            stack.enter_context(node)
        self.variables = {
            "PALISADE_ENDPOINTS": ",".join(addresses),
            "PALISADE_URL": ",".join(f"http://{route(node, PORT + 1)}" for node in self.nodes),
        }
        shell(f"palisade --timeout {PATIENCE}s ls", **self.variables)

    def roll(self, program):
        """Restarts one node at a time, with this program."""
        for number, node in enumerate(self.nodes, 1):
            check = f"palisade status --may-restart {number} >/dev/null 2>&1; echo $?"
            until(lambda check=check: shell(f"set +e; {check}", **self.variables) == "0\n")
            node.stop()
            node.command[0] = program
            node.start()

    def id(self):
        """The exit status and the further lines are about health, which does not matter here."""
        said = shell("palisade status --json 2>/dev/null", check=False, **self.variables)
        return json.loads(said.splitlines()[0])["cluster"]
