"""Checks the operations of clients, and finds those that can be joined.

An operation is *small* if its work does not grow with the store, its values or its history: it names single
keys at the newest revision, keeps no value, and nests no transaction.  tests/twins/kv_requests.py is the
reference.
"""

from typing import Any, Final

from aisexec_ipc.kv import Operation

JOINED_CALLS_MAX: Final[int]
"""The requests in one call.  Further ones begin the next."""
JOINED_BYTES_MAX: Final[int]
"""A longer request is not joined."""
JOINED_ITEMS_MAX: Final[int]
"""The operations, transactions and comparisons in one call, which takes one step on each node."""
TXN_ITEMS_MAX: Final[int]
"""A transaction with more comparisons and operations is not joined."""

def validate_operation(operation: Operation) -> None:
    """Raise RefusedError if no store could carry out this operation."""

def read_series(
    messages: list[bytes], first: int, now: float
) -> tuple[list[int], list[Any], list[bytes], list[bool], int]:
    """Return the fields of `Joined` for the valid small operations from `messages[first]` on.  See `join`."""

def unpack_writes(body: bytes) -> list[Operation]:
    """Return the operations of another node's message.  Raises ValueError or RefusedError for any flaw."""
