"""Tells the real answers of a proxy from those of balancers, caches and other services."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Sequence
from typing import Any

from ._errors import Failure, Unusable, refusal
from ._records import Json
from ._runtime import raise_if_foreign

OPEN = "/v1/sessions/open"
RENEW = "/v1/sessions/renew"
TIE = "/v1/sessions/tie"
ACQUIRE = "/v1/locks/acquire"
CAMPAIGN = "/v1/elections/campaign"
ONCE = "/v1/jobs/once"
SHARE = "/v1/pools/share"
PUT = "/v1/keys/put"
WRITE = "/v1/keys/write"
WATCH = "/v1/watch"
RELEASE = "/v1/release"
BATCH = "/v1/batch"
WAIT = "/v1/wait"
CLOSE = "/v1/sessions/close"
CLUSTER_ID = "/v1/cluster/id"
FORCE_RELEASE = "/v1/locks/force-release"
FREES = (RELEASE, CLOSE, "/v1/keys/delete", "/v1/jobs/finish")

# The statuses with which gateways block a path.
BLOCKED = (403, 404, 405)
WHICH_PORT = "use the HTTP port (7701 under `palisade dev`)"
# A maintenance page may ask for a pause of hours, and be gone in a minute.
PAUSE_MAX = 60.0


class Shape:
    """The fields of an object. Each is a type, a pattern of a text, a shape, or a list of one of those.

    `?` marks an optional field.
    """

    def __init__(self, fields: dict[str, Any]) -> None:
        self._fields = [(name.rstrip("?"), name[-1] == "?", kind) for name, kind in fields.items()]

    def fits(self, value: Any) -> bool:
        if type(value) is not dict:
            return False
        for name, is_optional, kind in self._fields:
            field = value.get(name)
            if type(field) is not kind and not (is_optional if field is None else _fits(field, kind)):
                return False
        return True


def _fits(value: Any, kind: Any) -> bool:
    if type(kind) is re.Pattern:
        return type(value) is str and kind.fullmatch(value) is not None
    if type(kind) is list:
        return type(value) is list and all(_fits(item, kind[0]) for item in value)
    return kind.fits(value) if type(kind) is Shape else type(value) is kind


_DIGITS = re.compile(r"[0-9]{1,20}")
_FENCE = re.compile(r".+(?:@|%40)[0-9]+/[0-9]+")
_VALUE = {"value?": str, "value_hex?": re.compile(r"(?:[0-9a-fA-F]{2})*")}
_READ = {"consistency": str, "revision": _DIGITS}
_NOTE = Shape({"epoch?": _DIGITS, **_VALUE})
_HOLDER = Shape({"session_id": str, "epoch": _DIGITS, "shared": bool, "held_ms": int, "standing": str})
_RUN = Shape({"slot": str, "state": str, "tries": int, "epoch": _DIGITS, "ago_ms": int, "time": str})
_ITEM = Shape({"key": str, "modified?": _DIGITS, "created?": _DIGITS, "lasting?": bool, **_VALUE})
_FALSE_GUARD = Shape({"guard": int, "modified?": _DIGITS})
_PROBLEM = Shape({"code": str, "status": int, "holder?": _HOLDER, "retry_after_ms?": int})
_CLAIM = {"ticket": int, "conflict?": Shape({"resource": str, "other": str, "keys": int})}
_STATES = {
    "granted": Shape({**_CLAIM, "fence": _FENCE, "key": str, "epoch": _DIGITS, "note?": _NOTE, "place?": int}),
    "queued": Shape({**_CLAIM, "holder?": _HOLDER}),
    "done": Shape({"ticket": int, "run?": _RUN}),
    "given_up": Shape({"ticket": int, "run?": _RUN}),
}
_WAITED = Shape({"granted": [Shape({"state": str, "ticket": int})], "ask_again": [int]})
_NUMBERS = dict.fromkeys(("epoch?", "barrier?", "created?", "modified?"), _DIGITS)
CHANGE = Shape({"what": str, "space": str, "key": str, "revision": _DIGITS, **_NUMBERS, **_VALUE})
_WAITER = Shape({"session_id": str, "shared": bool, "waited_ms": int})
_TRANSITION = Shape({"what": str, "session_id": str, "epoch": _DIGITS, "ago_ms": int})
_DETAILS = {"holders": [_HOLDER], "waiters?": [_WAITER], "transitions?": [_TRANSITION], **_VALUE}
READS = {
    "/v1/keys/get": Shape({**_READ, "item?": _ITEM}),
    "/v1/keys/list": Shape({**_READ, "items": [_ITEM], "more": bool}),
    "/v1/notes/get": Shape({**_READ, "note?": _NOTE}),
    "/v1/jobs/runs": Shape({**_READ, "items": [_RUN], "more": bool}),
    "/v1/elections/leader": Shape({**_READ, "leader?": Shape({"session_id": str, "epoch": _DIGITS, **_VALUE})}),
    "/v1/locks/describe": Shape({**_READ, "epoch": _DIGITS, "holding": int, "waiting": int, **_DETAILS}),
}
_SHAPES = {
    **READS,
    OPEN: Shape({"session": str, "ttl_ms": int, "shard?": int}),
    RENEW: Shape({"lost_tickets": [int]}),
    RELEASE: Shape({"outcome": str}),
    SHARE: Shape({"give_back": [int], **dict.fromkeys(("take", "free", "of", "unassigned", "next_ms"), int)}),
    WRITE: Shape({"revision": _DIGITS}),
    "/v1/keys/shard": Shape({"shard": int, "shards": int}),
    "/v1/jobs/slot": Shape({"slot": str, "zone?": str, "next_in_ms?": int, "notice?": str}),
    CLUSTER_ID: Shape({"cluster": re.compile(r"[0-9a-f]{16}")}),
}

_decode = json.JSONDecoder().decode
_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode


class Request:
    """The `parts` of a batch are its calls, and those of a wait are the requests of its claims."""

    __slots__ = ("body", "data", "doubted", "job", "parts", "path", "size", "unanswered")

    def __init__(self, path: str, body: Json, parts: Sequence[Request] = ()) -> None:
        self.path = path
        self.body = body
        self.parts = parts
        # The header `Palisade-Job`. A call that has it must not go in a batch.
        self.job = ""
        # How many attempts have been sent without a definite rejection. Each of them may have taken effect.
        self.unanswered = 0
        # A `bad_request` that was retried, because it might have been the fault of one proxy.
        self.doubted: Json | None = None
        if path == BATCH:
            calls = b",".join([b'{"path":"%b","body":%b}' % (part.path.encode(), part.data) for part in parts])
            self.data: bytes = b'{"calls":[%b]}' % calls
        else:
            # A lone surrogate becomes a JSON escape, which the proxy rejects.
            self.data = _encode(body).encode("utf-8", "backslashreplace")
        # With what a batch puts around it.
        self.size = len(self.data) + len(path) + 20

    def count_attempt(self, step: int = 1) -> None:
        for call in self.parts or (self,):
            call.unanswered += step

    def count_error(self, status: int) -> None:
        if status < 500:
            self.count_attempt(-1)


def parse(body: bytes | bytearray) -> Json | None:
    try:
        parsed = _decode(body.decode())
    except (ValueError, RecursionError) as error:
        raise_if_foreign(error)
        return None
    return parsed if isinstance(parsed, dict) else None


def check_envelope(named: str, request_id: str) -> bool:
    """Says whether the answer names its request, as every answer of a proxy does."""
    if named not in ("", request_id):
        raise Failure("the response belongs to another request; hint: disable any cache in front of the proxy")
    return bool(named)


def is_real(request: Request, status: int, answer: Any) -> bool:
    """Whether a proxy may have sent this body in answer to this request."""
    if type(answer) is not dict:
        return False
    if status >= 400:
        if answer.get("code") == "guard_failed" and not _names_guard(request.body.get("guards", ()), answer):
            return False
        return is_problem(answer) and answer["status"] == status
    path = request.path
    if path in (ACQUIRE, CAMPAIGN, ONCE):
        return _answers_claim(path, request.body, status, answer)
    if status != 200 or path == WATCH:
        return False
    if path == BATCH:
        return _answers_batch(request.parts, answer.get("answers"))
    if path == WAIT:
        return _answers_wait(request.parts, answer)
    if path not in _SHAPES:
        return True
    if not _SHAPES[path].fits(answer):
        return False
    if path == OPEN:
        return bool(answer["session"].endswith(request.body["secret"]) and answer["ttl_ms"] > 0)
    return path != "/v1/keys/shard" or bool(0 <= answer["shard"] < answer["shards"])


def is_problem(answer: Json) -> bool:
    return _PROBLEM.fits(answer) and answer["status"] >= 400


def _names_guard(guards: Sequence[Json], problem: Json) -> bool:
    if not (_FALSE_GUARD.fits(problem) and 0 <= problem["guard"] < len(guards)):
        return False
    return "fence" in guards[problem["guard"]] or problem.get("modified") is not None


def _answers_batch(calls: Sequence[Request], answers: Any) -> bool:
    if type(answers) is not list or len(answers) != len(calls):
        return False
    for call, item in zip(calls, answers):
        status = item.get("status") if type(item) is dict else None
        if type(status) is not int or not is_real(call, status, item.get("body")):
            return False
    return True


def _answers_wait(claims: Sequence[Request], answer: Json) -> bool:
    if not _WAITED.fits(answer):
        return False
    named = {claim.body["ticket"]: claim for claim in claims}
    return all(ticket in named for ticket in answer["ask_again"]) and all(
        (claim := named.get(grant["ticket"])) and grant["state"] == "granted" and is_real(claim, 200, grant)
        for grant in answer["granted"]
    )


def _answers_claim(path: str, request: Json, status: int, answer: Json) -> bool:
    state = answer.get("state")
    if type(state) is not str or state not in _STATES or not _STATES[state].fits(answer):
        return False
    if answer["ticket"] != request["ticket"] or status != (202 if state == "queued" else 200):
        return False
    if state == "granted":
        if answer["key"] == request["key"]:
            return True
        pool, _, place = answer["key"].rpartition("#")
        return bool("of" in request and pool == request["key"] and _DIGITS.fullmatch(place))
    return "wait_ms" in request if state == "queued" else path == ONCE


def _is_passing(status: int) -> bool:
    return status in (408, 421, 429) or status >= 500


def failure_of_stranger(status: int, path: str, lacks_only_header: bool = False) -> Failure:
    """Describes an answer that is not real."""
    if lacks_only_header and not _is_passing(status):
        return Unusable(
            f"the response is not from a proxy of 0.1.5 or later (status {status}); "
            "hint: upgrade the proxy, or let the gateway pass the header Palisade-Answer"
        )
    what = f"the response (status {status}) is not from Palisade's HTTP API"
    if _is_passing(status) or status < 300:
        return Failure(what)
    if status < 400:
        return Unusable(f"{what}; hint: use the proxy's own URL, because the client does not follow redirects")
    advice = f"check the URL's path, let any gateway pass {path}, and {WHICH_PORT}, not the admin port"
    return Unusable(f"{what}; hint: {advice}")


def is_blocked(problem: Json) -> bool:
    """Whether the path is not served at all."""
    return problem["status"] in BLOCKED and problem["code"] not in ("not_allowed", "foreign_origin")


def error_of(problem: Json, request: Request) -> Exception:
    """`Refused` for the cluster's last word, and `Failure` where another route or moment may do better."""
    status, code, path = problem["status"], problem["code"], request.path
    if code == "no_route":
        unserved = Unusable(str(refusal({**problem, "detail": f"the proxy does not serve {path}"})))
        unserved.status = status
        return unserved
    if path in (BATCH, WAIT) and is_blocked(problem):
        return refusal({**problem, "detail": f"{path} was refused ({code}); hint: let the gateway pass this path"})
    # This is no fault of the route. Each call or claim is then sent alone, and gets its own answer.
    if path in (BATCH, WAIT) and code == "bad_request":
        return refusal(problem)
    failure = Failure(str(problem.get("detail") or code))
    failure.status = status
    if _is_passing(status):
        failure.is_real, failure.is_unavailable = True, code == "unavailable"
    elif status == 401 or code == "foreign_origin" or (code == "bad_request" and not problem.get("field")):
        failure.refusal = refusal(problem)
        request.doubted = problem if code == "bad_request" else request.doubted
    else:
        # If that refusal has finished the ticket, it was the cluster's, and a new ticket would get it again.
        return refusal(request.doubted if request.doubted and problem.get("outcome") == "refused" else problem)
    return failure


def pause_of(asked: str, problem: Json | None) -> float:
    """For how many seconds the server wants no further request. `asked` is the header `Retry-After`."""
    if problem and problem.get("retry_after_ms") is not None:
        pause = min(max(problem["retry_after_ms"], 0), PAUSE_MAX * 1000) / 1000
    elif not asked or asked.isdecimal():
        pause = float(asked or 0)
    else:
        from email.utils import mktime_tz, parsedate_tz

        try:
            date = parsedate_tz(asked)
            pause = mktime_tz(date) - time.time() if date else 0.0
        except (ValueError, OverflowError, IndexError):
            pause = 0.0
    return float(min(max(pause, 0.0), PAUSE_MAX))
