from collections.abc import Callable

from aisexec.services.base import Client, Context
from aisexec.services.ckpt.requests import Requests

class ReadRequests:
    """Compiled handler of CkptRequest.READ. It answers single-section reads as `Queries.read` does."""

    def __init__(self, context: Context, requests: Requests, others: Callable[[Client, bytes], None]) -> None:
        """`others` is the Python handler, which receives all other requests untouched."""
    def __call__(self, client: Client, message: bytes) -> None: ...
