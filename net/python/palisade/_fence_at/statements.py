"""Recognizes the statements that need a fence, and passes the fences around such a statement."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

from .scopes import Scope, fences_of
from .target import Statement, raise_translated

T = TypeVar("T")

_COMMENT = r"--[^\n]*|/\*.*?\*/"
_VERB = re.compile(rf"(?:[\s(]|{_COMMENT})*(\w*)\s*(\w*)", re.DOTALL)
# A read that locks rows counts, so that a replaced holder cannot block its successor.
_KEYWORD = r"\b(INSERT|UPDATE|DELETE|MERGE|TRUNCATE|FOR\s+(?:KEY\s+)?SHARE)\b"
_ANYWHERE = re.compile(_KEYWORD, re.IGNORECASE)
_UNQUOTED = re.compile(rf"""'[^']*'|"[^"]*"|`[^`]*`|{_COMMENT}|{_KEYWORD}""", re.IGNORECASE | re.DOTALL)
_ROW_LOCK = re.compile(r"\bFOR\s+(?:UPDATE|SHARE)\b", re.IGNORECASE)
_TO_CLIENT = re.compile(r"\bTO\s+STDOUT\b", re.IGNORECASE)
_WRITING_VERBS = frozenset(("INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "DO", "EXECUTE"))


def _first_words(statement: str) -> tuple[str, str]:
    match = _VERB.match(statement)
    assert match is not None
    return match[1].upper(), match[2].upper()


def needs_fence(statement: str, on_mysql: bool = False) -> bool:
    """After the takeover, a read needs no fence. A protected table refuses a write that is not recognized here."""
    verb, subject = _first_words(statement)
    if verb in _WRITING_VERBS or (verb == "COPY" and not _TO_CLIENT.search(statement)):
        return True
    if verb == "CALL":
        return not subject.startswith("PALISADE_")
    # On MySQL, only a trigger checks the fence, and a result that is streamed would block the next statement.
    if on_mysql:
        statement = _ROW_LOCK.sub("", statement)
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


def postgres_frame(scopes: list[Scope], statement: str, is_autocommit: bool) -> Frame:
    """The server remembers what a transaction has passed, so commits and savepoints need no tracking."""
    admit = "SELECT palisade_admit_all(%s)", (fences_of(scopes),)
    if is_autocommit:
        # A string that begins a transaction also decides how it ends.
        commit: list[Statement] = [] if _first_words(statement)[0] in ("BEGIN", "START") else [("COMMIT", ())]
        return Frame([("BEGIN", ()), admit], commit, [("ROLLBACK", ())])
    return Frame([admit], [], [])


def mysql_frame(scopes: list[Scope]) -> Frame:
    """A pool must never lend a connection that has a fence."""
    clear: list[Statement] = [("SET @palisade_fence = NULL", ())]
    return Frame([("SET @palisade_fence = %s", (fences_of(scopes),))], clear, clear)


def framed(frame: Frame, run: Callable[[str, tuple[object, ...]], object], write: Callable[[], T]) -> T:
    """Not a context manager, because an interrupt at the start of `__exit__` would leave the frame open."""
    try:
        for statement in frame.before:
            run(*statement)
        result = write()
        for statement in frame.after:
            run(*statement)
        return result
    except BaseException as error:
        # The connection may be broken, and the first error says why.
        with suppress(Exception):
            for statement in frame.after_error:
                run(*statement)
        raise_translated(error)
        raise


def is_in_transaction(driver: Any) -> bool:
    """For psycopg, psycopg2 and asyncpg."""
    if hasattr(driver, "is_in_transaction"):
        return bool(driver.is_in_transaction())
    if not hasattr(getattr(driver, "info", None), "transaction_status"):
        raise RuntimeError("cannot check a fence in autocommit mode with this driver; hint: use psycopg or asyncpg")
    return bool(driver.info.transaction_status)
