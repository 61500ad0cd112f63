from collections.abc import Callable

from aisexec.services.base.service import Client, Context
from aisexec.services.data.ckpt.requests import Requests

class ReadRequests:
    """Compiled handler of CkptRequest.READ. It answers single-section reads as `queries.read` does."""

    def __init__(self, context: Context, requests: Requests, others: Callable[[Client, bytes], None]) -> None:
        """Create the handler. Requests that the fast path cannot handle go to the Python handler `others`."""
    def __call__(self, client: Client, message: bytes) -> None: ...
