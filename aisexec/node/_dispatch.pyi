from collections.abc import Callable, Mapping
from typing import Protocol

from aisexec.node.sync import Sync
from aisexec.services._admission import MulticastAdmission
from aisexec.services.base.service import Client, Message, Request, Service
from aisexec.totem.assembly import Sink
from aisexec.totem.stack import Totem

class Node(Protocol):
    """The part of the executive that `Dispatch` uses."""

    totem: Totem
    sync: Sync
    nodeid: int

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None: ...
    def anomaly(self, nodeid: int, text: str) -> None: ...
    def complain(self, nodeid: int, message: bytes) -> None: ...

class Dispatch(Sink):
    """The fast path that passes client requests and executive messages to their service.

    It takes only those that are valid and can be handled at once, and leaves all others to the executive.
    """

    watch: Callable[[int, bytes], object] | None
    """An observer that is called with the sender and the message before each message is dispatched."""
    asked: Callable[[bytes], object] | None
    """An observer that is called with each request before it is dispatched."""

    def __init__(
        self,
        executive: Node,
        multicasts: Sink,
        requests: dict[int, Mapping[int, Request]],
        received: dict[int, int],
        admission: MulticastAdmission,
    ) -> None:
        """Each message is offered to `multicasts` first.

        `requests` holds the handlers by service id and function number. `received` counts the messages by the
        id in their header.
        """
    def route(self, messages: dict[int, Mapping[int, Message]]) -> None:
        """Replace the handlers of executive messages, by service id and function number."""
    def request(self, known: tuple[Client, Service], message: bytes) -> bool:
        """Dispatch a client's request. Return False, having done nothing, if it needs the slow path."""
    def take_loopback(self) -> None:
        """Deliver the messages in `Core.loopback_queue`."""
    def message(self, nodeid: int, message: bytes) -> bool:
        """Dispatch an executive message. Return False if it has no handler or is too short."""
