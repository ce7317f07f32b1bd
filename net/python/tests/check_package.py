"""Installs the client into empty environments: from a wheel, and from the git repository as it is committed."""

import subprocess
import sys
import tempfile
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

CHECK = """
import importlib.metadata, sys, palisade.aio
assert palisade.__file__.startswith(sys.prefix), palisade.__file__
(found,) = importlib.metadata.distributions()
assert (found.metadata["Name"], found.version, found.requires) == ("palisade-client", palisade.__version__, None)
names = {file.name for file in found.files}
assert {"py.typed", "postgres.sql", "sqlite.sql", "LICENSE-MIT", "LICENSE-APACHE"} <= names
assert [(entry.group, entry.value) for entry in found.entry_points] == [("pytest11", "palisade.pytest_plugin")]
"""


def pip(*arguments, python=sys.executable):
    command = [sys.executable, "-m", "pip", "--python", python, "--quiet", "--disable-pip-version-check", *arguments]
    subprocess.run(command, check=True)


def check(folder, *requirement):
    venv.create(folder)
    pip("install", *requirement, python=folder / "bin/python")
    subprocess.run([folder / "bin/python", "-I", "-c", CHECK], check=True)


def main():
    repository = ROOT.parents[1]
    for licence in ("LICENSE-MIT", "LICENSE-APACHE"):
        assert (ROOT / licence).read_bytes() == (repository / licence).read_bytes(), licence
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        pip("wheel", "--wheel-dir", folder, ROOT)
        check(folder / "from-wheel", "--no-index", *folder.glob("palisade_client-*-py3-none-any.whl"))
        check(folder / "from-git", f"git+{repository.as_uri()}#subdirectory=net/python")
    print("the wheel and the git URL install")


if __name__ == "__main__":
    main()
