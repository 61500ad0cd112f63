from collections.abc import Callable

from aisexec.services.base.service import Client, Context
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.requests import Requests

class OverwriteRequests:
    """Compiled handler of OVERWRITE, and of a STORE_SECTIONS that overwrites one section.

    It multicasts the requests that pass all local checks.
    """

    def __init__(
        self,
        context: Context,
        requests: Requests,
        registry: Registry,
        outbox: Outbox,
        others: Callable[[Client, bytes], None],
    ) -> None:
        """Create the handler. Requests that the fast path cannot handle go to the Python handler `others`."""
    def __call__(self, client: Client, message: bytes) -> None: ...

class OverwriteMessages:
    """Compiled handler of delivered overwrites, for checkpoints that are complete on all nodes.

    It does the work of `Ckpt._section_handler` and `ops.overwrite`, and answers the client.
    """

    def __init__(
        self,
        context: Context,
        requests: Requests,
        registry: Registry,
        outbox: Outbox,
        others: Callable[[int, bytes], None],
    ) -> None:
        """Create the handler. Messages that the fast path cannot handle go to the Python handler `others`."""
    def __call__(self, nodeid: int, message: bytes) -> None: ...
