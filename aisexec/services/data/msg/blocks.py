"""Finds the runs of messages that all members have, so that a merge neither lists nor transfers them.

Each member cuts its queues into blocks. Whether a block ends after a message depends only on that message
(content-defined chunking), so two replicas have the same blocks except where they differ. A block's digest
covers the headers of its messages. They identify the data, and include all that can change.
"""

from __future__ import annotations

import struct
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, islice
from typing import Final

from aisexec.services.base.serials import Key
from aisexec.services.data.msg import codec
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.limits import MSG_HEADS_MAX, MSG_PART_BYTES, MSG_SCANNED_MAX, MSG_SHARED_MAX
from aisexec.services.data.msg.messages import BLOCK_ID_SIZE, BlockList, SharedEntry
from aisexec.services.data.msg.queue import Area
from aisexec.services.data.msg.table import Table
from aisexec_ipc.structure import NamedTuple

_pack_id = struct.Struct("<QIHH").pack
"""Packs a block's id: its digest, its queue's node id, its priority and its number of messages."""

BLOCK_COST: Final = 64
"""Noting a block takes about as long as scanning this many messages."""


class Block(NamedTuple):
    """A run of this node's messages. A run of placeholders has an empty `id`."""

    id: bytes
    messages: MessageList
    start: int
    stop: int
    used: int


class Blocks:
    """The blocks of one synchronisation. Unless `exchange` has run, none counts as shared."""

    def __init__(self) -> None:
        self._of_area: dict[tuple[Key, int], list[Block]] = {}
        self._own: dict[bytes, Block] = {}
        self._shared: dict[bytes, Block] = {}
        self._received: deque[Sequence[bytes]] = deque()
        self._finished: set[int] = set()
        """The members whose last list has arrived."""

    def on_list(self, nodeid: int, listed: BlockList) -> None:
        if nodeid not in self._finished:
            self._received.append(listed.ids)
        if listed.is_last:
            self._finished.add(nodeid)

    def exchange(
        self, table: Table, ring_seq: int, members: frozenset[int], multicast: Callable[[list[bytes]], bool]
    ) -> Iterator[None]:
        """Find the shared blocks, in one step for each visit of the token. The table must not change.

        Every member sends its own list, because even members of one origin may count failed deliveries
        differently.
        """
        yield from self._scan(table)
        unsent, most, is_last = iter(self._own), MSG_PART_BYTES // BLOCK_ID_SIZE, False
        while not is_last:
            ids = list(islice(unsent, most))
            is_last = len(ids) < most
            while not multicast([codec.pack_block_list(BlockList(ring_seq, is_last, ids))]):
                yield
            yield
        while not members <= self._finished:
            yield
        holders = Counter[bytes]()
        while self._received:
            received = self._received.popleft()
            for block_id in filter(self._own.__contains__, received):
                holders[block_id] += 1
                if holders[block_id] == len(members):
                    self._shared[block_id] = self._own[block_id]
            if len(received) == most:
                yield

    def _scan(self, table: Table) -> Iterator[None]:
        cost = 0
        for key, queue in list(table.queues.items()):
            for priority, area in enumerate(queue.areas):
                start = 0
                while found := area.messages.block(start, key.serial):
                    digest, count, used = found
                    block_id = _pack_id(digest, key.nodeid, priority, count) if digest else b""
                    block = Block(block_id, area.messages, start, start + count, used)
                    self._of_area.setdefault((key, priority), []).append(block)
                    if block_id:
                        self._own[block_id] = block
                    start, cost = start + count, cost + count + BLOCK_COST
                    if cost >= MSG_SCANNED_MAX:
                        cost = 0
                        yield

    def runs(self, queue: Key, priority: int, area: Area) -> Iterator[SharedEntry | range]:
        """Divide a local area into shared blocks and the indexes of other messages, each for one step."""
        blocks = self._of_area.get((queue, priority)) or [Block(b"", area.messages, 0, len(area.messages), 0)]
        for is_shared, group in groupby(blocks, lambda block: block.id in self._shared):
            while some := list(islice(group, MSG_SHARED_MAX)):
                if is_shared:
                    yield SharedEntry(queue, priority, [block.id for block in some])
                else:
                    for start in range(some[0].start, some[-1].stop, MSG_HEADS_MAX):
                        yield range(start, min(start + MSG_HEADS_MAX, some[-1].stop))

    def append_to(self, area: Area, ids: Sequence[bytes]) -> None:
        """Append this node's copies of shared blocks. An id is unknown only if a frame was corrupted."""
        for block in filter(None, map(self._shared.get, ids)):
            area.messages.extend(block.messages.between(block.start, block.stop))
            area.used += block.used
