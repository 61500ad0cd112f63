"""Messages on their way to nodes that lack them, while queues are in use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, NamedTuple

from aisexec.services.base import Context
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.msg.items import content_of
from aisexec.services.msg.limits import MSG_PART_BYTES
from aisexec.services.msg.messages import MSG_STORED, SERVICE, Function
from aisexec.services.msg.queue import Queue
from aisexec.services.part_sender import PartSender
from aisexec.services.serials import Key
from aisexec_ipc.layout import U32, U64, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.msg import PRIORITIES


class Lacked(NamedTuple):
    """Messages of a queue that others have not got."""

    queue: Key
    priority: int
    places: Sequence[int]


class MsgContents(NamedTuple):
    """CONTENTS; times MsgContent.  Places are those of the ring with this number."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64


class MsgContent(NamedTuple):
    """Where a message belongs; it follows, `size` bytes."""

    queue_serial: U64
    place: U64
    queue_nodeid: U32
    priority: U32
    size: U32


MSG_CONTENTS = Layout(MsgContents, align=0)
MSG_CONTENT = Layout(MsgContent, align=0)


class Transfer(PartSender):
    """From this node to all others."""

    def __init__(self, context: Context, queues: Callable[[], Mapping[Key, Queue]]) -> None:
        """queues: those that there are."""
        super().__init__(context)
        self._queues = queues

    def start(self, lacked: Iterable[Lacked], ring_seq: int) -> None:
        """Others lack these; what is read before its turn comes is left out."""
        self.stop()
        self.tell(_parts(self._pack(lacked), ring_seq))

    def _pack(self, lacked: Iterable[Lacked]) -> Iterator[bytes]:
        for serial_of, priority, places in lacked:
            for place in places:
                queue = self._queues().get(serial_of)
                if queue is None:
                    break
                area = queue.areas[priority]
                if area.first <= place < area.end and (
                    stored := content_of(area.messages[place - area.first])
                ):
                    head = MsgContent(serial_of.serial, place, serial_of.nodeid, priority, len(stored))
                    yield MSG_CONTENT.pack(head) + stored


def _parts(contents: Iterator[bytes], ring_seq: int) -> Iterator[Sequence[bytes]]:
    following = next(contents, b"")
    while following:
        part: list[bytes] = []
        size = 0
        while following and (not part or size + len(following) <= MSG_PART_BYTES):
            part.append(following)
            size += len(following)
            following = next(contents, b"")
        header = ExecHeader(exec_id(SERVICE, Function.CONTENTS), MSG_CONTENTS.size + size)
        yield [MSG_CONTENTS.pack(MsgContents(header, ring_seq)) + b"".join(part)]


def contents_in(message: bytes) -> Iterator[tuple[Key, int, int, bytes]]:
    """Queue, priority, place and message; BadMessageError when it ends in the middle of one."""
    at = MSG_CONTENTS.size
    while at < len(message):
        head = MSG_CONTENT.unpack(message, at)
        at += MSG_CONTENT.size
        if head.size < MSG_STORED.size or head.priority >= PRIORITIES:
            raise BadMessageError(f"message of {head.size} bytes and priority {head.priority}")
        yield (
            Key(head.queue_nodeid, head.queue_serial),
            head.priority,
            head.place,
            payload(message, at, head.size),
        )
        at += head.size
