"""Background transfer of message contents to nodes that lack them after a merge, while queues are in use."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence

from aisexec.services.base.part_sender import PartSender
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.codec import MSG_CONTENT, pack_contents, pack_supplied
from aisexec.services.data.msg.items import content_of
from aisexec.services.data.msg.limits import MSG_PART_BYTES
from aisexec.services.data.msg.messages import Content, Contents, Supplied
from aisexec.services.data.msg.table import Table
from aisexec_ipc.structure import NamedTuple


class Missing(NamedTuple):
    """The ascending positions, in one queue and priority, of messages whose contents other nodes lack."""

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
        self.donors: dict[bytes, set[int]] = {}
        """The nodes that have yet to send contents of a work queue, by its name. All members agree on it."""

    def start(self, missing: Iterable[Missing], ring_seq: int) -> None:
        """Start sending the contents of these messages, skipping any that are read in the meantime."""
        self.enqueue(self._messages(missing, ring_seq))

    def _messages(self, missing: Iterable[Missing], ring_seq: int) -> Iterator[Sequence[bytes]]:
        """Yield the shortest transfers first, so that a long queue holds up no other."""
        by_queue: dict[Key, list[Missing]] = {}
        for entry in missing:
            by_queue.setdefault(entry.queue, []).append(entry)
        awaited = {self._table.names[name].key: name for name in self.donors if name in self._table.names}
        unsent: list[Missing] = []
        for key in sorted(by_queue, key=lambda key: sum(len(entry.positions) for entry in by_queue[key])):
            unsent += by_queue[key]
            if key in awaited:
                yield from _parts(self._contents(unsent), ring_seq)
                yield [pack_supplied(Supplied(ring_seq, awaited[key]))]
                unsent = []
        yield from _parts(self._contents(unsent), ring_seq)

    def _contents(self, missing: Iterable[Missing]) -> Iterator[Content]:
        for key, priority, positions in missing:
            queue = self._table.queues.get(key)
            if queue is None:
                continue
            area, at = queue.areas[priority], 0
            while at < len(positions):
                position = positions[at]
                index = position - area.first
                at = at + 1 if index >= 0 else bisect_left(positions, area.first, at)
                if 0 <= index < len(area.messages) and (stored := content_of(area.messages[index])):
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
