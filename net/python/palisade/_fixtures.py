"""Keeps tests away from the real cluster: while a fixture runs, it gets the calls of the application's own clients."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._core import Core
    from ._settings import Endpoint, Settings

# Oldest first.
running: list[Fixture] = []
has_started = False


class Fixture:
    def __init__(self, settings: Settings, variables: Mapping[str, str], real: frozenset[Endpoint]) -> None:
        self.endpoints = settings.endpoints
        # The credentials and the cluster ID.
        self.variables = variables
        # What PALISADE_URL named at the start. The variable may name this fixture later.
        self.real = real
        # The core that serves each redirected client, by the client's own core.
        self.stand_ins: dict[Core, Core] = {}

    def start(self) -> None:
        global has_started
        has_started = True
        running.append(self)


def redirected(core: Core) -> Core:
    """The core that takes a new call of this core's client."""
    fixtures, settings = running.copy(), core.settings
    own = set(settings.endpoints)
    if not fixtures or any(own.issubset(fixture.endpoints) for fixture in fixtures):
        return core
    if not (settings.is_ambient or any(own & fixture.real for fixture in fixtures)):
        return core
    stand_ins = fixtures[-1].stand_ins
    return stand_ins.get(core) or stand_ins.setdefault(core, type(core)(settings.at(fixtures[-1])))
