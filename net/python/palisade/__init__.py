"""The Python client for Palisade: locks with fencing tokens, elections, jobs that run once, and service discovery.

    with palisade.lock("report", resource="s3://reports/daily", fence_at="http://127.0.0.1:7600") as lock:
        upload(data, fence=lock.fence)

Functions such as `lock` are the methods of a default `Client`, which reads its settings from the environment on first
use. To change these settings, call `configure`. The function `palisade.set` exists too (see `Client.set`), but
`import *` omits it so that the built-in `set` stays visible.

All durations are in seconds. Keys are `str`. You can write a value as `str` or `bytes`, and reads return `str`. To get
the original bytes, use `value.encode(errors="surrogateescape")`.

Events and other records are named tuples. Some fields, such as `Event.modified` and `Event.coalesced`, are only
attributes: unpacking, comparisons and `_asdict()` leave them out.

Related modules:

- `palisade.aio` provides this API for asyncio.
- `palisade.sql` checks fencing tokens (fences) in PostgreSQL and SQLite.
- `palisade.django` supports Django's tests and data migrations.
- `palisade.testing` starts a temporary cluster for your tests.
- `palisade.manual` provides a session that you renew from your own loop.
- `palisade.persistent` provides a client for frameworks that cannot tell their caller that a lock is lost.
"""

from typing import TYPE_CHECKING

from . import sql
from ._core import DEFAULT as _DEFAULT
from ._errors import (
    Busy,
    Closed,
    Conflict,
    Error,
    GivenUp,
    LockLost,
    NotAllowed,
    NotRecorded,
    Refused,
    Superseded,
    Unauthenticated,
    Unavailable,
)
from ._records import (
    Consistency,
    Description,
    Event,
    Fence,
    Holder,
    Item,
    Leader,
    Note,
    ResourceConflict,
    RunRecord,
    Transition,
    Waiter,
)
from ._sync import (
    Client,
    Election,
    Grant,
    Job,
    Lock,
    Locked,
    Locks,
    Lost,
    Registration,
    Run,
    Watch,
    configure,
    current_lock,
)
from .sql import fenced

__version__ = "0.2.0"

# Without `set`, which `import *` would put in the place of the built-in.
__all__ = [
    "Busy", "Client", "Closed", "Conflict", "Consistency", "Description", "Election", "Error", "Event", "Fence",
    "GivenUp", "Grant", "Holder", "Item", "Job", "Leader", "Lock", "LockLost", "Locked", "Locks", "Lost", "NotAllowed",
    "NotRecorded", "Note", "Refused", "Registration", "ResourceConflict", "Run", "RunRecord", "Superseded",
    "Transition", "Unauthenticated", "Unavailable", "Waiter", "Watch",
    "configure", "current_lock", "delete", "describe", "elect", "fenced", "follow", "get", "get_item", "get_note",
    "holds", "is_locked", "lead", "leader", "list_items", "list_keys", "lock", "lock_all", "locked", "observe", "once",
    "read_note", "register", "runs", "share", "sql", "update", "watch", "write",
]  # fmt: skip

_default = Client._of(_DEFAULT)
lock = _default.lock
lock_all = _default.lock_all
locked = _default.locked
is_locked = _default.is_locked
holds = _default.holds
lead = _default.lead
share = _default.share
observe = _default.observe
elect = _default.elect
register = _default.register
once = _default.once
follow = _default.follow
watch = _default.watch
write = _default.write
set = _default.set
delete = _default.delete
update = _default.update
get = _default.get
get_item = _default.get_item
list_items = _default.list_items
list_keys = _default.list_keys
leader = _default.leader
describe = _default.describe
get_note = _default.get_note
read_note = _default.read_note
runs = _default.runs

# Tracebacks show `palisade.Busy`, which is what one catches.
for _public in (Error, *Error.__subclasses__(), NotAllowed, NotRecorded, Unauthenticated):
    _public.__module__ = __name__

if TYPE_CHECKING:
    from . import aio as aio
else:

    def __getattr__(name: str) -> object:
        """Imports asyncio only for those who use it."""
        if name != "aio":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from importlib import import_module

        return import_module(".aio", __name__)
