"""Runs an application as its team would deploy it."""

import http.client
import json
import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

from servers import PATIENCE, Server

# Says that it has begun, and returns when the test has deleted that file.
REPORT = """#!/bin/sh
[ -e "$0.hangs" ] || exit 0
touch "$0.running"
while [ -e "$0.running" ]; do sleep 0.05; done
"""


def new_trace():
    return os.urandom(16).hex()


class Instance(Server):
    def __init__(self, stack, command, variables):
        super().__init__()
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.service, self.command = f"bank-{self.port}", command
        report = self.folder / "report"
        report.write_text(REPORT)
        report.chmod(0o755)
        self.report_hangs, self.report_running = self.folder / "report.hangs", self.folder / "report.running"
        own = {"PORT": str(self.port), "REPORT_COMMAND": str(report), "OTEL_SERVICE_NAME": self.service}
        self.variables = variables | own
        self.callers = stack.enter_context(ThreadPoolExecutor(128))
        stack.enter_context(self)
        # pytest shows this after a failure.
        stack.callback(lambda: print(self.service, self.log()[-6000:]))

    def probe(self):
        assert self.call("GET", "/health")[0] == 200

    def call(self, method, path, trace=None):
        """Returns the status, and the body of a success."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE)
        headers = {"traceparent": f"00-{trace}-{os.urandom(8).hex()}-01"} if trace else {}
        try:
            connection.request(method, path, headers=headers)
            response = connection.getresponse()
            body = response.read()
        finally:
            connection.close()
        return response.status, json.loads(body) if (method, response.status) == ("POST", 200) else body

    def book(self, account, amount=1, trace=None):
        """Returns a future."""
        return self.callers.submit(self.call, "POST", f"/accounts/{account}/entries?amount={amount}", trace)

    def report(self, day, trace=None):
        """Returns a future."""
        return self.callers.submit(self.call, "POST", f"/reports/{day}", trace)

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def terminate(self):
        self.process.send_signal(signal.SIGTERM)

    def await_exit(self):
        # Java and uvicorn report the signal, even after a clean shutdown.
        assert self.process.wait(PATIENCE) in (0, 128 + signal.SIGTERM, -signal.SIGTERM), self.log()
