from collections.abc import Callable

from aisexec.totem.core import Core
from aisexec.totem.stack import Totem

class MulticastAdmission:
    """Admits client requests to the send queue, and passes batches of ordinary multicasts to the packer.

    Clients are held back long before the send queue is full. Their request rings are served in turn, whereas
    anything in the send queue delays every later message.

    A multicast is ordinary if its size matches its header and its payload is complete and within the
    receivers' limit. `waiting_max` is the number of queued frames at which clients must wait. `overhead` is
    the number of bytes by which a message may exceed its request.
    """

    waiting_max: int
    watch: Callable[[bytes, list[bytes]], object] | None
    """An observer that is called with the header and the requests of each batch."""
    cpg_taken: int
    """The number of CPG multicasts admitted so far."""

    def __init__(self, group: bytes, waiting_max: int, overhead: int) -> None: ...
    def has_room(self, core: Core, size: int) -> bool:
        """Return True if a request of `size` bytes may be submitted now."""
    def begin(self, prompt: bool) -> int:
        """Start a turn of the event loop in which requests are admitted.

        `prompt` means that no events are queued for local clients. In a ring of one node, long messages may
        then bypass framing and the token (see Mailbox).
        """
    def take(self, totem: Totem, head: bytes, messages: list[bytes], first: int) -> int:
        """Multicast from `messages[first]` on, and return the number of messages taken.

        Stop at the first one that has no room or is not ordinary. `head` is the CPG_MCAST header, or the
        EVS_MCAST header with its groups; its size fields are filled in for each message.
        """
