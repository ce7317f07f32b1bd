"""The Rust application."""

import subprocess
from pathlib import Path

from servers import PALISADE, ROOT, environment, find

SOURCE = ROOT / "net/client/examples/axum"
# Outside the scratch folder, so that a second run compiles nothing.
TARGET = ROOT / "target/axum"


def cargo(*arguments: str, **variables: str) -> None:
    # As the wrapper, Clippy lints the application while it compiles, and needs no second build of the dependencies.
    lints = {"RUSTC_WORKSPACE_WRAPPER": find("clippy-driver"), "CARGO_BUILD_WARNINGS": "deny"}
    variables |= lints | {"CARGO_TARGET_DIR": str(TARGET), "PALISADE_BIN": PALISADE}
    subprocess.run(["nice", "cargo", *arguments], cwd=SOURCE, env=environment(**variables), check=True)


def build(_folder: Path) -> list[str | Path]:
    # The registry may be behind a web proxy, which `environment` turns off.
    subprocess.run(["cargo", "fetch", "--locked"], cwd=SOURCE, check=True)
    cargo("fmt", "--check")
    cargo("build", "--frozen")
    return [TARGET / "debug/bank"]


def unit_tests(_folder: Path, variables: dict[str, str]) -> None:
    cargo("test", "--frozen", **variables)
