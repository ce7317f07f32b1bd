"""The HTTP workloads of packaging/train: train-http.py WORKLOAD SECONDS.

The variables of the Python client, such as PALISADE_URL, name the server. Any unexpected response ends the program.
"""

import asyncio
import json
import os
import random
import ssl
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

SECONDS = float(sys.argv[2])
BATCH_LOCKS = 32
URL = urlsplit(os.environ["PALISADE_URL"])
TLS = ssl.create_default_context(cafile=os.environ["PALISADE_AUTHORITIES"]) if URL.scheme == "https" else None


def rounds() -> Iterator[int]:
    """Counts from 1 until the time is over, and at least once."""
    end = time.monotonic() + SECONDS
    for number in count(1):
        yield number
        if time.monotonic() > end:
            return


def new_key() -> str:
    return f"shop/production/order-locks/{random.getrandbits(64):016x}"


async def crowd(size: int, caller: Callable[[int], Awaitable[None]]) -> None:
    await asyncio.gather(*map(caller, range(size)))


async def read_message(reader: asyncio.StreamReader) -> tuple[bytes, bytes]:
    """Returns the head and the body of a request or response."""
    head = await reader.readuntil(b"\r\n\r\n")
    length = head.lower().partition(b"content-length:")[2].partition(b"\r\n")[0]
    return head, await reader.readexactly(int(length or 0))


class Connection:
    """Sends the same headers as the libraries, but is fast enough to keep a node busy."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, headers: str) -> None:
        self.reader, self.writer, self.headers = reader, writer, headers

    @classmethod
    async def open(cls) -> Connection:
        headers = f"Host: {URL.netloc}\r\nContent-Type: application/json\r\n"
        if TLS:
            headers += f"Authorization: Bearer {Path(os.environ['PALISADE_TOKEN_FILE']).read_text().strip()}\r\n"
        return cls(*await asyncio.open_connection(URL.hostname, URL.port, ssl=TLS), headers)

    async def send(self, line: str, header: str, body: str) -> bytes:
        self.writer.write(
            f"{line} HTTP/1.1\r\n{self.headers}{header}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )
        head, answer = await read_message(self.reader)
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"{line} failed: {head + answer!r}")
        return answer

    async def call(self, path: str, body: object) -> Any:
        header = f"Palisade-Request: {random.getrandbits(64):016x}"
        return json.loads(await self.send(f"POST {path}", header, json.dumps(body, separators=(",", ":"))))

    async def open_session(self) -> Any:
        self.headers += f"Palisade-Cluster: {(await self.call('/v1/cluster/id', {}))['cluster']}\r\n"
        return (await self.call("/v1/sessions/open", {"owner": "training", "ttl_ms": 120_000}))["session"]

    async def close_session(self, session: str) -> None:
        await self.call("/v1/sessions/close", {"session": session})
        self.writer.close()


def claim(session: str, ticket: int) -> dict[str, object]:
    key = new_key()
    return {"session": session, "ticket": ticket, "key": key, "resource": key, "wait_ms": 1}


async def single_caller(_: int) -> None:
    connection = await Connection.open()
    session = await connection.open_session()
    for ticket in rounds():
        await connection.call("/v1/locks/acquire", claim(session, ticket))
        if ticket % 4 == 0:
            await connection.call("/v1/sessions/renew", {"session": session})
            await connection.call("/v1/keys/get", {"key": "library/value-0"})
        await connection.call("/v1/release", {"session": session, "ticket": ticket})
    await connection.close_session(session)


async def batch_caller(_: int) -> None:
    connection = await Connection.open()
    session = await connection.open_session()
    held = range(0)
    for number in rounds():
        calls = [{"path": "/v1/release", "body": {"session": session, "ticket": ticket}} for ticket in held]
        held = range(number * BATCH_LOCKS, (number + 1) * BATCH_LOCKS)
        calls += [{"path": "/v1/locks/acquire", "body": claim(session, ticket)} for ticket in held]
        for answer in (await connection.call("/v1/batch", {"calls": calls}))["answers"]:
            if answer["status"] != 200:
                raise RuntimeError(f"a call in a batch failed: {answer}")
    await connection.close_session(session)


async def library() -> None:
    """Locks, waiters, writes, reads and watches of one client, which gathers its calls into batches."""
    # Only this workload spends time on the import.
    import palisade.aio

    async with palisade.aio.Client() as client:

        async def lock(caller: int) -> None:
            for _ in rounds():
                key = new_key() if caller >= 8 else "library/contended"
                async with client.lock(key, resource=key):
                    pass

        async def store(caller: int) -> None:
            for number in rounds():
                await client.set(f"library/value-{caller}", f"{number:064}")
                await client.get(f"library/value-{caller}")

        async def watch(_: int) -> None:
            async with client.watch(prefix="library/") as events:
                async for event in events:
                    if getattr(event, "key", None) == "library/end":
                        return

        async def work() -> None:
            await asyncio.gather(crowd(64, lock), crowd(32, store))
            await client.set("library/end", "")

        await client.delete("library/end")
        await asyncio.gather(crowd(4, watch), work())


async def gate() -> None:
    """Reads and fenced writes through the gate at PALISADE_URL, to a service on the port in UPSTREAM_PORT."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while await read_message(reader):
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
        except asyncio.IncompleteReadError, asyncio.CancelledError:
            writer.close()

    async def caller(number: int) -> None:
        connection = await Connection.open()
        for epoch in rounds():
            headers = f"Palisade-Fence: key-{number}@{epoch}/{epoch}\r\nPalisade-Cluster: 77b1c0de00c0ffee"
            for method, body in [("GET", ""), ("PUT", "v" * 256)]:
                await connection.send(f"{method} /{number}", headers, body)
        connection.writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", int(os.environ["UPSTREAM_PORT"]))
    await crowd(32, caller)
    server.close()


WORKLOADS = {
    "calls": lambda: crowd(64, single_caller),
    "batches": lambda: crowd(8, batch_caller),
    "library": library,
    "gate": gate,
}
asyncio.run(WORKLOADS[sys.argv[1]]())
