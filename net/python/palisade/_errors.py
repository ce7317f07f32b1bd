"""The exceptions. Details are attributes and not arguments, so that all of them can be pickled."""

from __future__ import annotations

from ._records import Holder, Json, RunRecord

HINT = "; hint: "


class Error(Exception):
    """The base of all exceptions of this package."""


class Busy(Error):
    """Somebody else had the key for as long as the caller would wait."""

    holder: Holder | None = None


class LockLost(Error):
    """The lock, leadership or key is gone, or may be. Stop the work that it protected."""


class NotRecorded(LockLost):
    """A job has succeeded with `result`, but the cluster may not know. Its slot can run again."""

    result: object = None


class GivenUp(Error):
    """A slot has had its tries without a success."""

    last: RunRecord | None = None


class Conflict(Error):
    """A write has changed nothing, because `key` has the revision `modified`, which is 0 if the key is absent."""

    key: str = ""
    modified: int = 0


class Superseded(Error):
    """The database has seen a newer fence. Do not repeat the write."""


class Unavailable(Error):
    """No proxy has brought an answer of the cluster. A write may have taken effect."""


class Closed(Error):
    """The client was closed."""


class Refused(Error):
    """The cluster has said no. `code` is that of the HTTP API, and `problem` the whole answer."""

    code: str = ""
    status: int = 0
    problem: Json


class Unauthenticated(Refused):
    """The token is missing or wrong."""


class NotAllowed(Refused):
    """The access document does not give this right."""


class Failure(OSError):
    """One attempt has failed, and another may succeed. It never reaches the application."""

    # For how many seconds the server wants no further request.
    pause = 0.0
    # Whether that includes releases. A proxy that defers another call still wants keys to be freed.
    pauses_frees = False
    # Whether a proxy of the cluster has asked for a retry.
    is_real = False
    # What to report if no route does better.
    refusal: Refused | None = None


class Unusable(Failure):
    """What listens there will not serve this client, however often it asks."""


class OtherCluster(Unusable):
    """The URL leads to another cluster."""


def with_hint(message: str, hint: str) -> str:
    """Replaces the message's hint, if it has one, so that the message ends with a single hint."""
    return message.partition(HINT)[0] + HINT + hint


def refusal(problem: Json) -> Refused:
    code = str(problem["code"])
    detail = str(problem.get("detail") or code)
    if code == "limit_reached" and "held, awaited or put" in detail:
        detail = with_hint(detail, "release some keys, or use an additional client")
    if code == "not_yet":
        detail = with_hint(detail, "finish the upgrade of the cluster")
    if code == "no_route":
        detail = with_hint(detail, "check the URL, and upgrade the proxy if it runs an older release")
    if code == "unauthenticated":
        error: Refused = Unauthenticated(
            with_hint(detail, "check the token in token=, token_file= or PALISADE_TOKEN_FILE")
        )
    else:
        error = NotAllowed(detail) if code == "not_allowed" else Refused(detail)
    error.code, error.status, error.problem = code, problem.get("status", 0), problem
    return error
