"""Locks two keys together, and then locks a key that is computed from a function's argument."""

import palisade

with palisade.lock_all({"account/a": "bank://a", "account/b": "bank://b"}, timeout=10, max_hold=60) as locks:
    print("transfer with fences", locks["account/a"].fence, locks["account/b"].fence)


@palisade.locked("account/{name}", resource="bank://{name}", skip_if_busy=True)
def send_statement(name: str) -> None:
    print("statement with fence", palisade.current_lock().fence)


send_statement("a")
