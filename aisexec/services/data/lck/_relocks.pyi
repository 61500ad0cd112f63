from collections.abc import Callable

from aisexec.services.base.service import Client, Context
from aisexec.services.data.lck.outbox import Outbox
from aisexec.services.data.lck.relocks import Relocks
from aisexec.services.data.lck.requests import Requests
from aisexec.services.data.lck.table import Table

class RelockRequests:
    """Compiled LOCK and UNLOCK handlers for a client that repeatedly takes the same lock; see `relocks`."""

    def __init__(
        self, context: Context, requests: Requests, table: Table, outbox: Outbox, relocks: Relocks
    ) -> None: ...
    def lock(self, fallback: Callable[[Client, bytes], None], client: Client, message: bytes) -> None:
        """Grant the client the lock that it has just released. If that is not possible, call `fallback`."""

    def unlock(self, fallback: Callable[[Client, bytes], None], client: Client, message: bytes) -> None:
        """Release a lock with a cancellable multicast. If that is not possible, call `fallback`."""
