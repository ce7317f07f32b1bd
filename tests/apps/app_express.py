"""The Node application, as one minified bundle. It is linted with the library."""

import subprocess
from pathlib import Path

from servers import PALISADE, ROOT, environment

SOURCE = ROOT / "net/node/examples/express"


def build(folder: Path) -> list[str | Path]:
    subprocess.run(["npm", "run", "--silent", "prepare"], cwd=ROOT, check=True)
    install = ["npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"]
    subprocess.run(install, cwd=SOURCE, check=True)
    # Outside the source, the bundle finds no node_modules to fall back on.
    subprocess.run(["npm", "run", "build", "--", f"--outfile={folder}/bank.cjs"], cwd=SOURCE, check=True)
    return ["node", folder / "bank.cjs"]


def unit_tests(_folder: Path, variables: dict[str, str]) -> None:
    subprocess.run(["npm", "test"], cwd=SOURCE, env=environment(PALISADE_BIN=PALISADE, **variables), check=True)
