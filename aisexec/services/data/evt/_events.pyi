from collections.abc import Callable

from aisexec.services.base.service import Client, Context
from aisexec.services.data.evt.channels import Channels
from aisexec.services.data.evt.connections import Connections

class EventRequests:
    """Fast path for PUBLISH and PUBLISH_SILENTLY requests: events with a reserved id and no retention."""

    def __init__(
        self, context: Context, connections: Connections, fallback: Callable[[Client, bytes], None]
    ) -> None:
        """`fallback` is called with each request that the fast path does not handle."""
    def __call__(self, client: Client, message: bytes) -> None: ...

class EventMessages:
    """Fast path for delivered PUBLISH messages: queues events without retention for their subscribers.

    It combines `Evt._on_publish`, `Connections.offer` and `Queue.add`.
    """

    def __init__(
        self,
        context: Context,
        channels: Channels,
        connections: Connections,
        fallback: Callable[[int, bytes], None],
    ) -> None:
        """`fallback` is called with each message that the fast path does not handle."""
    def __call__(self, nodeid: int, message: bytes) -> None: ...

class EventTaking:
    """Fast path for EVENTS_TAKE requests, equivalent to `Connections.take`."""

    def __init__(
        self, context: Context, connections: Connections, fallback: Callable[[Client, bytes], None]
    ) -> None:
        """`fallback` is called with malformed requests, and while the client's queue is being swept."""
    def __call__(self, client: Client, message: bytes) -> None: ...
