"""`fence_at` for the URL of an HTTP gate. The block's own requests carry the fence."""

from __future__ import annotations

import json
import socket
from contextlib import ExitStack
from typing import TYPE_CHECKING

from .._errors import Error, Superseded, Unavailable, quoted, unhinted, with_hint
from .._http import Exchange
from .._records import Fence
from .target import STOP, Target

if TYPE_CHECKING:
    from .._claim import Claim

TIMEOUT = 60.0
_BODY_MAX = 64 * 1024
_OUTAGES = (502, 503, 504)
# Any other error comes from the service, after a gate has accepted the takeover and forwarded the request.
_REFUSALS = (
    *("superseded", "other_cluster", "bad_cluster", "bad_fence", "bad_path"),
    *("bad_signature", "unsigned", "unverified", "wrong_key"),
)


class GateTarget(Target):
    waits_for = "the gate; hint: check the gate's log"

    def __init__(self, value: str) -> None:
        from urllib.parse import urlsplit

        try:
            self.place = self._url = url = urlsplit(value.strip())
            self._port = url.port or (443 if url.scheme == "https" else 80)
            is_valid = url.scheme in ("http", "https") and bool(url.hostname) and not {"@", " "} & set(url.netloc)
        except ValueError:
            is_valid = False
        if not is_valid:
            # The text can be a database's URL with a password, so it is not quoted.
            raise ValueError(
                "fence_at got a string that is not a gate's URL; hint: use http://HOST:PORT or https://HOST:PORT "
                "without a user name. For a database, pass a connection"
            )

    def note_grant(self, claim: Claim) -> None:
        self._settings = claim.core.settings
        self._signatures = {part.grant["fence"]: part.grant.get("signature") for part in claim.parts_by_key()}

    def take_over(self, fences: list[Fence], cluster: str) -> None:
        from ssl import SSLCertVerificationError

        for fence in fences:
            failed = f"cannot take over {quoted(fence.key)} at the gate {unhinted(self._url.netloc)}"
            try:
                status, body = self._ask(fence, cluster)
            except SSLCertVerificationError as error:
                raise Error(f"{failed}: {error}; hint: set authorities= or PALISADE_AUTHORITIES") from error
            except OSError as error:
                raise Unavailable(f"{failed}: {unhinted(str(error))}; hint: check the URL and the gate") from error
            _check(failed, status, body)

    def _ask(self, fence: Fence, cluster: str) -> tuple[int, bytes]:
        from urllib.parse import quote

        url, host = self._url, self._url.hostname or ""
        headers = {"Host": url.netloc.encode("idna").decode(), "Palisade-Fence": fence, "Palisade-Cluster": cluster}
        if signature := self._signatures[fence]:
            headers["Palisade-Signature"] = signature
        target = (url.path or "/") + (f"?{url.query}" if url.query else "")
        exchange, body = Exchange(quote(target, safe="%/?:@!$&'()*+,;="), headers, b"", "OPTIONS"), b""
        with ExitStack() as stack:
            wire = stack.enter_context(socket.create_connection((host, self._port), TIMEOUT))
            if url.scheme == "https":
                tls = self._settings.gate_tls()
                wire = stack.enter_context(tls.wrap_socket(wire, server_hostname=host.removesuffix(".")))
            wire.sendall(exchange.request)
            while not exchange.done and len(body) < _BODY_MAX:
                body += exchange.feed(wire.recv(_BODY_MAX))
        return exchange.status, body


def _check(failed: str, status: int, body: bytes) -> None:
    try:
        problem = json.loads(body)
    except ValueError:
        problem = None
    if not isinstance(problem, dict):
        problem = {}
    message = problem.get("message") or f"the response has the status {status}"
    if status in _OUTAGES:
        raise Unavailable(f"{failed}: {message}")
    if status >= 400 and problem.get("error") == "superseded":
        raise Superseded(with_hint(f"{failed}: {message}", STOP))
    if status >= 400 and problem.get("error") in _REFUSALS:
        raise Error(f"{failed}: {message}")
    if body.startswith(b"this gate requires TLS"):
        raise Error(f"{failed}: the gate requires TLS; hint: use https://")
    if 300 <= status < 400:
        raise Error(f"{failed}: the response is a redirect ({status}); hint: pass the gate's own URL")
