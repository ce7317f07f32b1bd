"""The Python application, which needs no build. It is linted with the library's other examples."""

import subprocess
import sys
from pathlib import Path

from servers import ROOT, environment

EXAMPLES = ROOT / "net/python/examples"


def build(folder: Path) -> list[str | Path]:
    return [sys.executable, EXAMPLES / "fastapi_app.py"]


def unit_tests(folder: Path, variables: dict[str, str]) -> None:
    # The library is not installed here, so pytest does not find its entry point.
    options = ["-q", "-p", "palisade.pytest_plugin", "-p", "no:cacheprovider"]
    command = [sys.executable, "-m", "pytest", *options, EXAMPLES / "test_fastapi_app.py"]
    subprocess.run(command, cwd=folder, env=environment(**variables), check=True)
