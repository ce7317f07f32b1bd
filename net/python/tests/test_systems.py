"""The client with lazy imports, and without the functions that macOS or Windows lacks. These systems are imitated."""

import textwrap
import unittest

from .support import WithCluster

MACOS = """
    del time.CLOCK_BOOTTIME, select.poll
    Loop = asyncio.SelectorEventLoop
"""

WINDOWS = """
    del os.fork, os.register_at_fork, os.geteuid, os.statvfs, os.set_blocking, os.pipe
    del time.clock_gettime, time.CLOCK_BOOTTIME, time.CLOCK_MONOTONIC, select.poll, select.POLLIN, select.POLLOUT
    del socket.AF_UNIX, _socket.AF_UNIX, _socket.socketpair
    selectors.DefaultSelector = selectors.SelectSelector

    def socketpair():
        with socket.create_server(("127.0.0.1", 0)) as server:
            return socket.create_connection(server.getsockname()), server.accept()[0]

    class Socket(_socket.socket):
        __init__ = _socket.socket.__init__

        def connect_ex(self, address):
            code = super().connect_ex(address)
            return errno.EWOULDBLOCK if code == errno.EINPROGRESS else code

    class Loop(asyncio.SelectorEventLoop):
        add_reader, remove_reader = asyncio.AbstractEventLoop.add_reader, asyncio.AbstractEventLoop.remove_reader

    socket.socketpair, _socket.socket = socketpair, Socket
    import palisade
    unittest.TestCase().assertRaisesRegex(ValueError, "no Unix sockets", palisade.Client, "unix:/absent")
"""

PROGRAM = """
    import palisade
    # Every claim that is queued then uses the shared wait.
    palisade._claim.POLLS = 0
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(b"token")
        palisade.Client(token_file=file.name)

    async def count():
        async with palisade.aio.lock(KEY, advisory=True, max_hold=3600):
            await palisade.aio.update(KEY, lambda old: str(int(old or 0) + 1))

    async def main():
        await asyncio.gather(*(count() for _ in range(5)))
        async for view in palisade.aio.follow(KEY):
            if view == {KEY: "5"}:
                return

    with contextlib.closing(Loop()) as loop:
        loop.run_until_complete(main())
    with palisade.lock(KEY, advisory=True):
        palisade.once(KEY + "/job", slot="day").run(lambda _: print(palisade.get(KEY)))
"""


class Systems(WithCluster, unittest.TestCase):
    def run_on(self, system):
        imports = "import _socket, asyncio, contextlib, errno, logging, os, select, selectors, socket, tempfile, time"
        source = f"{imports}, unittest" + textwrap.dedent(system + PROGRAM)
        self.assertEqual(self.output(self.script(source)), "5\n")

    def test_threads_and_tasks_work_without_what_macos_lacks(self):
        self.run_on(MACOS)

    def test_threads_and_tasks_work_without_what_windows_lacks(self):
        self.run_on(WINDOWS)

    def test_a_lock_works_if_all_imports_are_lazy(self):
        source = """
            import palisade
            with palisade.Client(ttl=3600).lock(KEY, advisory=True) as lock:
                print(lock.valid)
        """
        self.assertEqual(self.output(self.script(source, PYTHON_LAZY_IMPORTS="all")), "True\n")
