"""The plain-Python twin of aisexec/totem/_assembly.pyx, whose .pyi documents the interface."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.totem.assembly import PacketError, split
from aisexec.totem.limits import ASSEMBLY_SIZE_MAX

Message = bytes | memoryview


class OpenMessage:
    """The fragments received so far of an incomplete message."""

    __slots__ = ("content", "fragment")

    def __init__(self, first: Message, fragment: int) -> None:
        # One growing buffer: a list of one-byte pieces would need forty times their size.
        self.content = bytearray(first)
        self.fragment = fragment

    @property
    def size(self) -> int:
        return len(self.content)


class Assembly:

    def __init__(self, deliver: Callable[[int, Message], None]) -> None:
        self._deliver = deliver
        self._open: dict[int, OpenMessage] = {}

    def forget(self, nodeid: int) -> None:
        self._open.pop(nodeid, None)

    def packet(self, nodeid: int, payload: memoryview) -> None:
        fragmented, continuation, pieces = split(payload)
        if not pieces:
            return
        first_whole = 0
        if continuation:
            first_whole = 1
            ends_here = len(pieces) > 1 or fragmented == 0
            self._continue(nodeid, pieces[0], continuation, 0 if ends_here else fragmented)
        else:
            self._open.pop(nodeid, None)
        whole = pieces[first_whole:]
        last = whole.pop() if fragmented and whole else None
        for piece in whole:
            self._deliver(nodeid, piece)
        if last is not None:
            self._open[nodeid] = OpenMessage(last, fragmented)

    def _continue(self, nodeid: int, piece: memoryview, continuation: int, fragmented: int) -> None:
        """Append a fragment. `fragmented` is 0 if the message ends with it."""
        message = self._open.pop(nodeid, None)
        if message is None or message.fragment != continuation:
            return
        if message.size + len(piece) > ASSEMBLY_SIZE_MAX:
            raise PacketError(f"message longer than {ASSEMBLY_SIZE_MAX} bytes")
        message.content += piece
        if fragmented:
            message.fragment = fragmented
            self._open[nodeid] = message
        else:
            self._deliver(nodeid, memoryview(message.content))
