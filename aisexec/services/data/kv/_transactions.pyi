"""Carries out reads, writes and transactions.  tests/twins/kv_transactions.py is the reference.

Each is checked as a whole before it changes anything.  Only the node of a call's client, which `has_client`,
collects the keys that the call reads.
"""

from collections.abc import Callable, Iterable

from aisexec.services.data.kv.store import Selection, Store
from aisexec.services.data.kv.transactions import Limits
from aisexec_ipc.kv import Branch, Event, Found, Operation, Range, Result

def carry_out(store: Store, operation: Operation, limits: Limits, has_client: bool) -> Found | Branch:
    """Carry out a validated operation, or raise RefusedError.  The caller commits the revision."""

def carry_out_each(
    store: Store,
    operations: Iterable[Operation],
    limits: Limits,
    has_client: bool,
    on_replaced: Callable[[], object],
) -> tuple[list[tuple[int, Result]], list[Event], list[Selection]]:
    """Carry out and commit operations in turn.  Return what `Results` holds, the events and the deletions.

    on_replaced: is called after each operation that has left something in `store.replaced`.
    """

def work_of_read(store: Store, read: Range) -> int:
    """Return the keys that a read handles.  Copying one without its value counts twice."""
