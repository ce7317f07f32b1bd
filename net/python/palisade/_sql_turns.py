"""Makes the PostgreSQL transactions of one key take turns, unless a thread or task would wait for itself.

The steps and the locks are those of the three-argument `palisade_admit`, and `postgres.sql` gives their reasons. That
function cannot be called here, because it may be the application's own, or that of 0.1.4.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from ._callers import Caller, current_task, is_on_loop
from ._databases import Psycopg, Steps
from ._records import Fence
from ._runtime import after_fork
from ._sql_waits import FOR_FLOOR, FOR_TURN, logged_if_long

# Identifies a transaction together with its floors, because the same key in another schema has its own turns.
_TRANSACTION = "hashtextextended(concat_ws(' ', current_database(), to_regclass('palisade_floor')::oid, {}), 0)"

# A database of 0.1.4 lacks palisade_turn. A role that may not write the row there has only the queue.
_JOIN_QUEUE = f"""WITH home AS MATERIALIZED (
    SELECT 'palisade.keys_' || to_hex(hashtext(nspname)) AS keys, %s::text AS key,
        has_function_privilege(to_regprocedure(quote_ident(nspname) || '.palisade_turn(text)'), 'EXECUTE') AS may_call,
        has_table_privilege('palisade_term', 'SELECT') AND has_table_privilege('palisade_term', 'INSERT')
            AND has_table_privilege('palisade_term', 'UPDATE') AS may_write
    FROM pg_namespace WHERE oid = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass('palisade_floor'))
), chosen AS (
    SELECT may_call, may_write, CASE
        WHEN octet_length(passed) > 2000 THEN NULL
        WHEN (may_call OR may_write) AND strpos(passed || chr(10), chr(10) || key || chr(10)) > 0 THEN NULL
        ELSE hashtextextended(keys || key, %s) END AS queue
    FROM home, current_setting(keys, true) passed)
SELECT ARRAY[{_TRANSACTION.format("pg_backend_pid(), pg_current_xact_id()::xid")}, queue, may_call::int, may_write::int]
FROM chosen, pg_advisory_xact_lock(queue)"""

_ADMIT_AND_CALL = "SELECT palisade_turn(%s) FROM palisade_admit(%s)"
_ADMIT_AND_WRITE = """WITH turn AS (
    INSERT INTO palisade_term SELECT %s || chr(10) || 'turn' FROM palisade_admit(%s)
    ON CONFLICT (key) DO UPDATE SET key = excluded.key RETURNING 1)
SELECT count(*) FROM turn"""

_IS_HELD = f"""SELECT EXISTS (
    SELECT FROM pg_locks WHERE granted GROUP BY pid
    HAVING bool_or({_TRANSACTION.format("pid, transactionid")} = %s)
       AND bool_or(coalesce(classid::bigint << 32 | objid::bigint, 0) = %s) IS NOT FALSE)"""


class _Turn(NamedTuple):
    # The advisory lock, if one was taken.
    queue: int | None
    caller: Caller
    task: object


class _OfThread(threading.local):
    def __init__(self) -> None:
        # For each connection, the last transaction in which this thread took turns, and those turns by key.
        self.turns: WeakKeyDictionary[Any, tuple[int, dict[str, _Turn]]] = WeakKeyDictionary()


_thread = _OfThread()
after_fork(lambda: _thread.turns.clear())


def admit_concurrently(fence: Fence) -> Steps[None]:
    with logged_if_long(fence, FOR_FLOOR):
        yield "SELECT palisade_admit(%s)", [str(fence)]


def admit_in_turn(connection: Any, fence: Fence) -> Steps[None]:
    caller, task = Caller.current(), current_task() if is_on_loop() else None
    for transaction, turn in _turns_beside(connection, fence.key):
        # Only the server knows whether the turn has ended. A pool may have lent that connection to another thread.
        if _would_stall(turn, connection, caller, task) and (yield _IS_HELD, [transaction, turn.queue]):
            yield from admit_concurrently(fence)
            return
    with logged_if_long(fence, FOR_TURN):
        transaction, queue, may_call, may_write = yield _JOIN_QUEUE, [fence.key, fence.barrier]
    if may_call or may_write:
        with logged_if_long(fence, FOR_TURN if queue is None else FOR_FLOOR):
            yield _ADMIT_AND_CALL if may_call else _ADMIT_AND_WRITE, [fence.key, str(fence)]
    else:
        yield from admit_concurrently(fence)
    if connection not in _thread.turns or _thread.turns[connection][0] != transaction:
        _thread.turns[connection] = transaction, {}
    _thread.turns[connection][1].setdefault(fence.key, _Turn(queue, caller, task))


def _turns_beside(connection: Any, key: str) -> Iterator[tuple[int, _Turn]]:
    """The turns that this thread may still have on its other connections, with their transactions."""
    for other, (transaction, turns) in list(_thread.turns.items()):
        if other is not connection and key in turns and not other.closed and Psycopg(other).is_open():
            yield transaction, turns[key]


def _would_stall(turn: _Turn, connection: Any, caller: Caller, task: object) -> bool:
    """Whether a wait on the connection would also stop the code that took the turn on this thread."""
    if turn.task is None:
        # An ancestor has called `asyncio.run`, for example. A pool's thread also runs work that is unrelated.
        return turn.caller is caller or turn.caller in caller.ancestors
    # A blocking connection stops all tasks of the thread.
    return turn.task == task or not hasattr(connection, "__aenter__")
