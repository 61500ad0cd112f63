"""Background transfer of message contents to nodes that lack them after a merge, while queues are in use."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from aisexec.services.base.part_sender import PartSender
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.codec import MSG_CONTENT, pack_contents
from aisexec.services.data.msg.items import content_of
from aisexec.services.data.msg.limits import MSG_PART_BYTES
from aisexec.services.data.msg.messages import Content, Contents
from aisexec.services.data.msg.table import Table


class Missing(NamedTuple):
    """The positions, in one queue and priority, of the messages whose contents other nodes lack."""

    queue: Key
    priority: int
    positions: Sequence[int]


class Transfer(PartSender):
    """Multicasts message contents to nodes that lack them, and tracks which members are still incomplete."""

    def __init__(self, context: Context, table: Table) -> None:
        super().__init__(context)
        self._table = table
        self.lacking: dict[int, int] = {}
        """Maps each member that still lacks message contents to the lowest node of its old partition."""

    def start(self, missing: Iterable[Missing], ring_seq: int) -> None:
        """Start sending the contents of these messages, skipping any that are read in the meantime."""
        self.stop()
        self.enqueue(_parts(self._contents(missing), ring_seq))

    def _contents(self, missing: Iterable[Missing]) -> Iterator[Content]:
        for key, priority, positions in missing:
            for position in positions:
                queue = self._table.queues.get(key)
                if queue is None:
                    break
                area = queue.areas[priority]
                if area.first <= position < area.end and (
                    stored := content_of(area.messages[position - area.first])
                ):
                    yield Content(key, priority, position, stored)


def _parts(contents: Iterator[Content], ring_seq: int) -> Iterator[Sequence[bytes]]:
    part: list[Content] = []
    size = 0
    for content in contents:
        length = MSG_CONTENT.size + len(content.stored)
        if part and size + length > MSG_PART_BYTES:
            yield [pack_contents(Contents(ring_seq, part))]
            part, size = [], 0
        part.append(content)
        size += length
    if part:
        yield [pack_contents(Contents(ring_seq, part))]
