"""`fence_at` for a connection of sqlite3. The block writes inside `fenced`."""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Any

from .._databases import reopen_transaction
from .._records import Fence
from .target import Target, takeover, too_early


class SqliteTarget(Target):
    def __init__(self, value: Any) -> None:
        self.place = self._connection = value

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        connection = self._connection
        # With autocommit=False, sqlite3 always has a transaction open.
        if connection.in_transaction and getattr(connection, "autocommit", None) is not False:
            raise too_early()
        try:
            reopen_transaction(connection)
            insert_takeovers(connection, fences, cluster)
            connection.commit()
        except BaseException:
            with suppress(Exception):
                reopen_transaction(connection)
                connection.rollback()
            raise

    async def take_over_async(self, fences: list[Fence], cluster: str) -> None:
        """By default, only the thread that has opened the connection may use it."""
        self.take_over(fences, cluster)


def insert_takeovers(driver: Any, fences: list[Fence], cluster: str) -> None:
    with closing(driver.cursor()) as cursor:
        for fence in fences:
            statement, parameters = takeover(fence, cluster, "sqlite")
            cursor.execute(statement.replace("%s", "?"), parameters)
