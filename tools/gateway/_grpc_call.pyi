"""The calls on a gRPC connection: their headers, and the framing of their messages.

tests/twins/grpc_call.py is the same in Python.
"""

from typing import Any, Final

from aisexec_ipc import kv
from aisexec_tools.gateway.errors import Status
from aisexec_tools.gateway.grpc_server import GrpcConnection
from aisexec_tools.gateway.messages import Fields
from aisexec_tools.gateway.unsent import Unsent

HEADER_NAMES: Final[tuple[bytes, ...]]
"""The headers whose values `dispatch` expects from the session."""

class GrpcCall:
    """One stream. It implements `Client`. Only `dispatch` makes one."""

    stream: int
    is_local: bool
    needs_leader: bool
    deadline: float
    unsent: Unsent | None
    """None until an answer has to wait for its turn."""
    send_deadline: float
    """Set while the client's window keeps the call from sending."""
    has_sent_headers: bool
    has_ended: bool
    status: Status | None

    def send(self, fields: Fields, header: kv.Header | None, is_last: bool = False) -> None: ...
    def end(self, status: Status | None = None) -> None: ...
    def members(self, nodeid: int) -> list[Fields]: ...
    def abandon(self) -> None:
        """Drop the answers that the client does not read, and fail the call. Trailers need no window."""

    def close(self) -> None:
        """Release all that the call holds."""

def dispatch(
    events: list[tuple[int, int, Any]], owner: GrpcConnection, calls: dict[int, GrpcCall], now: float
) -> None:
    """Handle the events of one read in their order. Those that are no part of a request go to the owner.

    calls: the open calls by stream. New ones are added.
    now: the monotonic time of the read, from which the deadlines count.
    """
