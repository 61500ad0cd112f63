from collections.abc import Callable, Sequence

from aisexec.totem._packing import Packer
from aisexec.totem.core import Core
from aisexec_ipc.layout import Buffer

class Mailbox:
    """Accepts messages for totally ordered multicast and passes them to the packer.

    On a single-node ring a message needs no token. It goes to `Core.loopback_queue`, provided that it would
    not overtake a message in flight. `Core.deliver` ensures that no later message overtakes it.
    """

    def __init__(self, core: Core, packer: Packer, wake: Callable[[], object]) -> None:
        """`wake` is called just before a message is passed to the packer, to request a held token."""
    def submit(
        self, group: bytes, parts: Sequence[Buffer], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        """Queue the concatenation of `parts` as one message. Return False if the send queue is full.

        A `tentative` message does not request a held token yet (see Packer). Raise ValueError if the message
        is longer than EXECUTIVE_MESSAGE_MAX.
        """

    def cancel(self, group: bytes, parts: Sequence[bytes]) -> bool:
        """Cancel the last submitted message. Return False if it is in flight or is no longer the last."""
