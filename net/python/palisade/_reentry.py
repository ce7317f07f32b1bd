"""Who may re-enter a grant. Each hold of a grant is a level, and the last level to end releases the key."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._errors import quoted
from ._session import OVERHELD

if TYPE_CHECKING:
    from ._claim import Claim


def outer_level(claim: Claim) -> Claim | None:
    """The open level that a claim re-enters. Raises `RuntimeError` if that level's grant does not cover the claim."""
    outer = next((level for level in claim.core.claims_of(claim.caller, claim.key) if _is_own(level, claim)), None)
    if outer is None:
        return None
    held, wanted = outer.fields, claim.fields
    if outer.path != claim.path or held.get("resource") != wanted.get("resource") or ("of" in held) != ("of" in wanted):
        raise RuntimeError(
            f"cannot re-enter {quoted(claim.key)}: the outer hold has different options or is not a lock; "
            "hint: use the same resource as for the outer lock"
        )
    if held["shared"] and not wanted["shared"]:
        raise RuntimeError(
            f"cannot re-enter the shared lock {quoted(claim.key)} exclusively; hint: take the outer lock exclusively"
        )
    if "quarantine" in wanted and "quarantine" not in held:
        raise RuntimeError(
            f"cannot re-enter {quoted(claim.key)} with quarantine; hint: take the outer lock with quarantine"
        )
    return outer


def _is_own(level: Claim, claim: Claim) -> bool:
    if level.is_over or was_left_to_run_out(level):
        return False
    # Tasks that were created with one `context=` are one caller, but they run concurrently.
    task = level.task() if level.task else None
    return task is None or task.done() or level.task == claim.task


def was_left_to_run_out(claim: Claim) -> bool:
    """Outside a block, a program may rely on `max_hold` and never release. Its next acquire gets a new grant."""
    return claim.why_lost() == OVERHELD and not any(level.is_block for level in claim.levels or (claim,))
