"""Merges the messages of all partitions, so that each is kept once and all nodes have the same order.

A message survives unless a partition that has the message's queue has removed the message. The survivors are
ordered by partition, and keep their order within each partition. A job may be listed in different places, so
for work queues the partition that has last delayed, woken or requeued a job comes first.

The work is done in small steps (generators), so that it never delays the token.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.items import (
    ABSENT,
    COPY,
    HEAD,
    IDENT_SIZE,
    SIZE,
    STORED_IDENT_AT,
    content_of,
    cut,
    head_of,
)
from aisexec.services.data.msg.limits import MSG_HEADS_MAX
from aisexec.services.data.msg.partitions import Partition, ident_of
from aisexec.services.data.msg.queue import Area, Queue
from aisexec.services.data.msg.table import Moves
from aisexec.services.data.msg.transfer import Missing


class MessageMerge:
    """Fills the merged queues on one node, and works out which message contents have to be transferred."""

    def __init__(
        self,
        partitions: Sequence[Partition],
        own: Partition,
        here: int,
        before: Mapping[Key, Queue],
        known_as: Mapping[Key, Key],
    ) -> None:
        """Prepare the merge. `before` holds this node's queues from before the merge.

        `known_as` maps each queue that was ever merged with others to the oldest of those queues.
        """
        self._unsorted: dict[tuple[Key, int], Area] = {}
        self._partitions = partitions
        self._own = own
        self._is_donor = here == min(own.members)
        self._before = before
        self._known_as = known_as
        self._contents: dict[bytes, bytes] = {}
        """The complete messages on this node, by identity."""
        self._placed: set[bytes] = set()
        self.lacking: set[int] = set()
        """Indexes of the partitions that lack the contents of some messages."""
        self.to_send: list[Missing] = []
        """The messages whose contents this node must send."""
        self.absent = 0
        """The number of messages whose contents this node must receive."""

    def merge(self, queues: Mapping[Key, Queue], moved: Mapping[Key, Key]) -> Iterator[None]:
        """Fill `queues` with the surviving messages. `moved` maps absorbed queues to their successors."""
        holders = [partition for partition in self._partitions if partition.messages]
        if len(holders) > 1 or any(self._readers(one, key) for one in holders for key, _ in one.messages):
            for partition in holders:
                yield from partition.index_messages(self._known_as)
            yield from self._index_local()
            listings = [
                (partition, key, priority, chunks, queue)
                for partition in holders
                for (key, priority), chunks in partition.messages.items()
                if (queue := queues.get(moved.get(key, key))) is not None
            ]
            listings.sort(key=lambda one: one[0].moves if one[-1].is_work_queue else Moves(), reverse=True)
            for listing in listings:
                yield from self._add_surviving(*listing)
            for (key, priority), area in self._unsorted.items():
                self._sort(key, priority, area)
                yield
            return
        for partition in holders:
            self.lacking.update(index for index, one in enumerate(self._partitions) if one is not partition)
            for (key, priority), chunks in partition.messages.items():
                queue = queues.get(moved.get(key, key))
                if queue is None:
                    continue
                if partition is not self._own:
                    yield from self._add_placeholders(chunks, queue.areas[priority])
                elif key in self._before:  # may be missing only if a frame was corrupted
                    self._keep(self._before[key].areas[priority], queue, priority)

    def _readers(self, partition: Partition, queue: Key) -> list[Partition]:
        """Return the other partitions that still have `queue`, and so may have read messages from it."""
        return [other for other in self._partitions if other is not partition and other.knows_contents(queue)]

    def is_dropped(self, queue: Key, stored: bytes, removal: Key) -> bool:
        """Return True if another partition has removed this message without having applied `removal`."""
        serial, nodeid, size = HEAD.unpack(head_of(stored))
        name = self._known_as.get(queue, queue)
        ident = ident_of(stored[STORED_IDENT_AT : STORED_IDENT_AT + IDENT_SIZE], size, name)
        return any(
            one.has_removed(nodeid, serial, ident) and not one.has_applied(*removal)
            for one in self._partitions
            if one is not self._own and one.knows_contents(queue)
        )

    def _index_local(self) -> Iterator[None]:
        for before, queue in self._before.items():
            key = self._known_as.get(before, before)
            for area in queue.areas:
                items = iter(area.messages)
                while some := list(islice(items, MSG_HEADS_MAX)):
                    for item in filter(content_of, some):
                        ident = item[STORED_IDENT_AT : STORED_IDENT_AT + IDENT_SIZE]
                        if HEAD.unpack(head_of(item))[2] & COPY:
                            ident = ident_of(ident, COPY, key)
                        self._contents[ident] = item
                    yield

    def _keep(self, own: Area, queue: Queue, priority: int) -> None:
        """Keep this node's messages unchanged. Used when no other partition has a copy of the queue."""
        area = queue.areas[priority]
        area.messages, area.lost, area.used = own.split_by_presence()
        if self._is_donor:
            self.to_send.append(Missing(queue.key, priority, range(len(area.messages))))

    def _add_placeholders(self, chunks: Sequence[bytes], area: Area) -> Iterator[None]:
        """Add placeholders for another partition's messages. Used when only that partition has messages."""
        for chunk in chunks:
            for head in cut(chunk):
                size = HEAD.unpack(head)[2]
                if size & ABSENT:
                    area.lost.append(head)
                else:
                    area.messages.append(head)
                    area.used += size & SIZE
            yield
        self.absent += len(area.messages)

    def _add_surviving(
        self, partition: Partition, key: Key, priority: int, chunks: Sequence[bytes], queue: Queue
    ) -> Iterator[None]:
        """Append a partition's messages, except duplicates and those that another partition has removed."""
        area, readers, positions = queue.areas[priority], self._readers(partition, key), list[int]()
        name = self._known_as.get(key, key)
        for chunk in chunks:
            for head in cut(chunk):
                serial, nodeid, size = HEAD.unpack(head)
                ident = ident_of(head, size, name)
                if ident in self._placed or any(
                    one.has_removed(nodeid, serial, ident)
                    or one.has_read_from_disk(partition, key, Key(nodeid, serial), ident)
                    for one in readers
                ):
                    continue
                self._placed.add(ident)
                having = [index for index, one in enumerate(self._partitions) if one.listed.get(ident)]
                if not having:
                    area.lost.append(head)
                    continue
                if len(having) < len(self._partitions):
                    self.lacking.update(set(range(len(self._partitions))).difference(having))
                    if self._is_donor and self._partitions[having[0]] is self._own:
                        positions.append(len(area.messages))
                if size & ABSENT:
                    self._unsorted[queue.key, priority] = area
                content = self._contents.get(ident)
                self.absent += content is None
                area.messages.append(content or HEAD.pack(serial, nodeid, size & ~ABSENT))
                area.used += size & SIZE
            yield
        if positions:
            self.to_send.append(Missing(queue.key, priority, positions))

    def _sort(self, queue: Key, priority: int, area: Area) -> None:
        """Restore each sender's message order in a priority area, by swapping only that sender's messages.

        This is needed because a snapshot lists messages with lost contents first, and so out of order.
        """
        items = list(area.messages)
        by_node: dict[int, list[tuple[int, int]]] = {}
        for position, item in enumerate(items):
            serial, nodeid, _ = HEAD.unpack(head_of(item))
            by_node.setdefault(nodeid, []).append((serial, position))
        pairs = (pair for some in by_node.values() for pair in zip(sorted(some), some, strict=True))
        moved = {old: new for (_, old), (_, new) in pairs}
        area.messages = deque(items[old] for old in sorted(moved, key=moved.__getitem__))
        for index, (key, its_priority, positions) in enumerate(self.to_send):
            if (key, its_priority) == (queue, priority):
                self.to_send[index] = Missing(
                    queue, priority, sorted(moved[position] for position in positions)
                )
