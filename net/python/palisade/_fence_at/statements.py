"""Recognizes the statements that need a fence, and passes the fences around such a statement."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from .scopes import Scope, fences_of
from .target import Statement, translated

_COMMENT = r"--[^\n]*|/\*.*?\*/"
_VERB = re.compile(rf"(?:[\s(]|{_COMMENT})*(\w*)\s*(\w*)", re.DOTALL)
# A read that locks rows counts, so that a replaced holder cannot block its successor.
_KEYWORD = r"\b(INSERT|UPDATE|DELETE|MERGE|TRUNCATE|FOR\s+(?:KEY\s+)?SHARE)\b"
_ANYWHERE = re.compile(_KEYWORD, re.IGNORECASE)
_UNQUOTED = re.compile(rf"""'[^']*'|"[^"]*"|`[^`]*`|{_COMMENT}|{_KEYWORD}""", re.IGNORECASE | re.DOTALL)
_TO_CLIENT = re.compile(r"\bTO\s+STDOUT\b", re.IGNORECASE)
_WRITING_VERBS = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "DO", "EXECUTE"))


def needs_fence(statement: str, on_mysql: bool = False) -> bool:
    """After the takeover, a read needs no fence. A protected table refuses a write that is not recognized here."""
    match = _VERB.match(statement)
    assert match is not None
    verb = match[1].upper()
    if verb in _WRITING_VERBS or (verb == "COPY" and not _TO_CLIENT.search(statement)):
        return True
    if verb == "CALL":
        return not match[2].lower().startswith("palisade_")
    # On MySQL, only a trigger checks the fence, and a result that is streamed would block the next statement.
    if on_mysql and verb == "SELECT":
        return False
    return bool(_ANYWHERE.search(statement)) and any(token[1] for token in _UNQUOTED.finditer(statement))


def text_of(query: Any, driver: Any) -> str:
    """psycopg also accepts bytes and composed statements. Any other kind counts as a write."""
    if isinstance(query, str):
        return query
    if isinstance(query, bytes):
        return query.decode("latin-1")
    return str(query.as_string(driver)) if hasattr(query, "as_string") else "UPDATE"


class Frame(NamedTuple):
    """The statements around one write."""

    before: list[Statement]
    after: list[Statement]
    after_error: list[Statement]


def postgres_frame(scopes: list[Scope], is_autocommit: bool) -> Frame:
    """The server remembers what a transaction has passed, so commits and savepoints need no tracking."""
    admit = "SELECT palisade_admit_all(%s)", (fences_of(scopes),)
    if is_autocommit:
        return Frame([("BEGIN", ()), admit], [("COMMIT", ())], [("ROLLBACK", ())])
    return Frame([admit], [], [])


def mysql_frame(scopes: list[Scope]) -> Frame:
    """A pool must never lend a connection that has a fence."""
    clear: list[Statement] = [("SET @palisade_fence = NULL", ())]
    return Frame([("SET @palisade_fence = %s", (fences_of(scopes),))], clear, clear)


@contextmanager
def framed(frame: Frame, run: Callable[[str, tuple[object, ...]], object]) -> Iterator[None]:
    with translated():
        try:
            for statement in frame.before:
                run(*statement)
            yield
            for statement in frame.after:
                run(*statement)
        except BaseException:
            # The connection may be broken, and the first error says why.
            with suppress(Exception):
                for statement in frame.after_error:
                    run(*statement)
            raise


def is_in_transaction(driver: Any) -> bool:
    """For psycopg, psycopg2 and asyncpg."""
    if hasattr(driver, "is_in_transaction"):
        return bool(driver.is_in_transaction())
    if not hasattr(getattr(driver, "info", None), "transaction_status"):
        raise RuntimeError("cannot check a fence outside a transaction with this driver; hint: turn autocommit off")
    return bool(driver.info.transaction_status)
