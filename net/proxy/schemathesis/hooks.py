"""Lets schemathesis call an API with long polls, endless answers and secret handles."""

import re
from collections.abc import MutableMapping
from typing import Any

import requests
import schemathesis

HANDLE = re.compile(r"[0-9]{1,9}-[0-9]{1,19}\.[0-9a-fA-F]{32}")
CLUSTER = re.compile(r"[0-9a-fA-F]{16}|[0-9a-fA-F]{32}(-[0-9a-fA-F]{16})?")
FENCE = re.compile(r".+(@|%40)[0-9]{1,19}/[0-9]{1,19}")
NAME = re.compile(r"[^\x00-\x1f\x7f-\x9f]{1,512}")
CURSOR = re.compile(r"(01[0-9a-f]{16})[0-4][0-9a-f]00([0-9a-f]{24}){1,64}")


@schemathesis.hook
def before_call(_: schemathesis.HookContext, case: schemathesis.Case, options: dict[str, Any]) -> None:
    """Replaces valid values by other valid ones, so a request stays as right or wrong as it was made."""
    url = case.operation.schema.get_base_url().rstrip("/")
    # A cluster ID that was made up meets only 421.
    if case.headers and CLUSTER.fullmatch(str(case.headers.get("Palisade-Cluster"))):
        case.headers["Palisade-Cluster"] = requests.post(f"{url}/v1/cluster/id", timeout=30).json()["cluster"]
    if case.operation.path == "/v1/watch":
        options["stream"] = True
        options["hooks"] = {"response": cut_stream}
        # No pattern says that a cursor counts its shards, and names each once.
        for fields, name in ((case.headers, "Last-Event-ID"), (case.body, "cursor")):
            text = fields.get(name) if isinstance(fields, MutableMapping) else None
            if isinstance(text, str) and (parts := CURSOR.fullmatch(text)):
                fields[name] = f"{parts[1]}0100{parts[2]}"
    body = case.body
    # Bytes that were meant to be no JSON may be blank, which counts as no body.
    if isinstance(body, bytes) and body and not body.strip():
        case.body = body + b"?"
    if not isinstance(body, dict):
        return
    if type(body.get("wait_ms")) is int and 1 < body["wait_ms"] <= 60_000:
        body["wait_ms"] = 1
    if case.operation.path == "/v1/keys/write":
        make_coherent(body)
    if case.operation.path == "/v1/jobs/once":
        drop_schedule(body)
    if isinstance(body.get("holding"), list):
        body["holding"] = [possible_fence(fence) for fence in body["holding"]]
    # A handle that was made up meets only 410.
    if isinstance(body.get("session"), str) and HANDLE.fullmatch(body["session"]):
        body["session"] = requests.post(f"{url}/v1/sessions/open", timeout=30).json()["session"]


def drop_schedule(claim: dict[str, Any]) -> None:
    """No schema says which names are schedules or zones, or that the two go together."""
    for field in ("schedule", "zone"):
        if isinstance(text := claim.get(field), str) and NAME.fullmatch(text):
            del claim[field]


def possible_fence(fence: object) -> object:
    """No schema says that the barrier of a fence is at most its epoch."""
    return "report@1/1" if isinstance(fence, str) and FENCE.fullmatch(fence) else fence


def make_coherent(write: dict[str, Any]) -> None:
    """No schema says that a write changes each key once."""
    for guard in objects(write.get("guards")):
        if "fence" in guard:
            guard["fence"] = possible_fence(guard["fence"])
    seen: set[str] = set()
    for position, change in enumerate(objects(write.get("changes"))):
        if isinstance(key := change.get("key"), str):
            # If the key is invalid, its first use still is.
            change["key"] = f"key-{position}" if key in seen else key
            seen.add(key)


def objects(items: object) -> list[dict[str, Any]]:
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []


def cut_stream(response: requests.Response, **_: Any) -> None:
    """Takes the first piece of a watch for its whole body."""
    response._content = next(response.iter_content(None)) if response.ok else response.content
    response.close()
