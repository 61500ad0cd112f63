"""A call in which each request has one answer. tests/twins/exchange.py is the same in Python."""

from collections.abc import Mapping
from typing import Any

from aisexec_ipc import kv
from aisexec_tools.gateway.calls import Client, Translate
from aisexec_tools.gateway.errors import Status
from aisexec_tools.gateway.store import Store

class Exchange:
    """It implements `Call`. The first failure in the store ends it, with the status from `statuses`."""

    def __init__(
        self, translate: Translate, statuses: Mapping[kv.Error, Status], store: Store, client: Client
    ) -> None: ...
    def on_request(self, request: Any) -> None: ...
    def on_last_request(self) -> None: ...
    def close(self) -> None: ...
