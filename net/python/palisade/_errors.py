"""The exceptions. Details are attributes and not arguments, so that all of them can be pickled."""

from __future__ import annotations

from ._records import Holder, Json, RunRecord

HINT = "; hint: "


class Error(Exception):
    """The base class of all Palisade exceptions.

    Invalid arguments and misuse of the API raise `ValueError`, `TypeError` or `RuntimeError` instead.

    Attributes:
        in_doubt: Whether the call was a write that may have been applied, or may still be applied.
    """

    in_doubt: bool = False


class Busy(Error):
    """The key was still held by another caller when the timeout expired.

    Attributes:
        holder: The current holder, or `None` if the holder is unknown.
    """

    holder: Holder | None = None


class LockLost(Error):
    """The lock, leadership or registration is no longer held, or may no longer be held.

    Stop the work that it protected. Another client may already hold the key.
    """

    # When the session's lease ran out, if that has happened.
    _lapsed_at: float | None = None
    # When the library cancelled the task, if this error replaces that cancellation.
    _cancelled_at: float | None = None


class NotRecorded(LockLost):
    """A job's function succeeded, but the cluster may not have recorded the success. The slot can run again.

    Attributes:
        result: The function's return value.
    """

    result: object = None


class GivenUp(Error):
    """A job's slot has not succeeded, and this call cannot start another attempt.

    Either the slot has used all its attempts, or the delay `retry_after` would end after the call's timeout.

    Attributes:
        last: The slot's last run, or `None` if the cluster did not report that run.
    """

    last: RunRecord | None = None


class Conflict(Error):
    """A write changed nothing, because a key did not have the revision that `if_revision` required.

    Attributes:
        key: The key whose revision did not match.
        modified: The key's current revision, or 0 if the key does not exist.
    """

    key: str = ""
    modified: int = 0


class Superseded(Error):
    """The resource rejected a fence, because a newer holder has taken over. Do not retry the write."""


class Unavailable(Error):
    """The cluster did not respond in time through any proxy, or the gate in `fence_at` is unavailable.

    If the call was a write, `in_doubt` says whether the write may have been applied.
    """


class Closed(Error):
    """The call failed because the client is closed."""


class Refused(Error):
    """The cluster or a proxy rejected the request.

    With the code `other_cluster`, the client has sent no request, because its URLs lead to different clusters.

    Attributes:
        code: The error code of the HTTP API, such as `limit_reached`. Codes never change.
        cause: Which cause of the code applies, such as `keys_per_session`. Empty if the response names none.
        status: The HTTP status.
        problem: The complete error response, as a dict.
    """

    code: str = ""
    cause: str = ""
    status: int = 0
    problem: Json


class Unauthenticated(Refused):
    """The request was rejected because the authentication token is missing or invalid."""


class NotAllowed(Refused):
    """The request was rejected because the access policy does not give this client the required permission."""


class Failure(OSError):
    """One attempt has failed, and another may succeed. It never reaches the application."""

    # The status of the response, if there was one.
    status = 0
    # For how many seconds the server wants no further request.
    pause = 0.0
    # Whether that includes releases. A proxy that defers another call still wants keys to be freed.
    pauses_frees = False
    # Whether a proxy of the cluster has asked for a retry.
    is_real = False
    # Whether that proxy cannot reach a leader.
    is_unavailable = False
    # What to report if no route does better.
    refusal: Refused | None = None


class Malformed(Failure):
    """The peer has broken the protocol."""


class NotHttp(Malformed):
    """The peer speaks another protocol."""


class Unanswered(Failure):
    """The peer has closed the connection before its answer began."""


class Unusable(Failure):
    """What listens there will not serve this client, however often it asks."""


class OtherCluster(Unusable):
    """The URL leads to another cluster."""


def unhinted(text: str) -> str:
    """For a text that quotes keys or owners, whose authors must not be able to write a hint."""
    return text.replace(HINT, ", hint: ")


def quoted(value: object) -> str:
    """How a message quotes a key, or any other text that is not the library's own."""
    return unhinted(repr(value))


def with_hint(message: str, hint: str) -> str:
    """Replaces the message's hint, if it has one, so that the message ends with a single hint."""
    return message.partition(HINT)[0] + HINT + hint


def in_doubt(key: str, cause: object, kind: type[Error] = Unavailable) -> Error:
    problem = f"the write of {quoted(key)} was not confirmed but may have been applied: {cause}"
    error = kind(with_hint(problem, "retry only if the write is safe to repeat, for example with if_revision="))
    error.in_doubt = True
    return error


def refusal(problem: Json) -> Refused:
    code = str(problem["code"])
    detail = str(problem.get("detail") or code)
    if code == "limit_reached" and problem.get("cause") == "keys_per_session":
        detail = with_hint(detail, "release some keys, or use an additional client")
    if code == "no_route":
        detail = with_hint(detail, "check the URL")
    if code == "unauthenticated":
        error: Refused = Unauthenticated(
            with_hint(detail, "check the token in token=, token_file= or PALISADE_TOKEN_FILE")
        )
    else:
        error = NotAllowed(detail) if code == "not_allowed" else Refused(detail)
    error.code, error.status, error.problem = code, problem.get("status", 0), problem
    error.cause = str(problem.get("cause") or "")
    return error
