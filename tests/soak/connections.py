"""HTTP on plain sockets, so that a caller can hang up at any moment."""

import json
import socket
from time import monotonic as now

NO_RESPONSE = 0


class Connections:
    """Keeps one connection to each host. Only one thread may use an instance."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.idle = {}

    def close(self):
        for connection in self.idle.values():
            connection.close()
        self.idle.clear()

    def send(self, host, path, body, timeout):
        """Sends a request, and returns the socket from which to read the response."""
        address = self.cluster.ip(host), self.cluster.http_port(host)
        connection = self.idle.pop(host, None) or socket.create_connection(address, timeout)
        content = json.dumps(body).encode()
        head = f"POST /v1/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(content)}\r\n\r\n"
        try:
            connection.settimeout(timeout)
            connection.sendall(head.encode() + content)
        except OSError:
            connection.close()
            raise
        return connection

    def post(self, host, path, body, timeout):
        """Returns the status and the body of the response."""
        connection, is_reused, deadline = None, host in self.idle, now() + timeout
        try:
            connection = self.send(host, path, body, max(timeout, 0.01))
            response = receive(connection, deadline)
        except OSError as error:
            if connection:
                connection.close()
            # The host may have closed the connection while it was idle.
            if is_reused and not isinstance(error, TimeoutError):
                return self.post(host, path, body, deadline - now())
            return NO_RESPONSE, {"code": type(error).__name__}
        self.idle[host] = connection
        return response


def receive(connection, deadline):
    received = b""
    while True:
        head, separator, content = received.partition(b"\r\n\r\n")
        if separator and len(content) >= int(head.lower().split(b"content-length:")[1].split(b"\r")[0]):
            return int(head[9:12]), json.loads(content)
        connection.settimeout(max(deadline - now(), 0.001))
        more = connection.recv(65536)
        if not more:
            raise ConnectionResetError("closed")
        received += more
