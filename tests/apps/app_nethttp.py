"""The Go application, which is a module of its own."""

import subprocess
from pathlib import Path

from servers import ROOT, environment

BANK = ROOT / "net/go/examples/bank"


def build(folder: Path) -> list[str | Path]:
    for arguments in (["mod", "tidy", "-diff"], ["build", "-o", folder / "bank"], ["vet"]):
        subprocess.run(["go", *arguments], cwd=BANK, env=environment(), check=True)
    return [folder / "bank"]


def unit_tests(folder: Path, variables: dict[str, str]) -> None:
    subprocess.run(["go", "test", "-vet=off", "-count=1"], cwd=BANK, env=environment(**variables), check=True)
