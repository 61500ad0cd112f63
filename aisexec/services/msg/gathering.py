"""The messages of all parts, each once and in one order, when nodes meet.

Step by step, so that the token is never held up.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

from aisexec.services.msg.entries import HEADS_MAX
from aisexec.services.msg.items import (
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
from aisexec.services.msg.queue import Area, Queue
from aisexec.services.msg.sides import Side, ident_of
from aisexec.services.msg.transfer import Lacked
from aisexec.services.serials import Key


class Gathering:
    """For one node."""

    def __init__(
        self,
        sides: Sequence[Side],
        own: Side,
        here: int,
        before: Mapping[Key, Queue],
        known_as: Mapping[Key, Key],
        *,
        sorts: bool = False,
    ) -> None:
        """before: this node's queues.  known_as: queues that were one with another for some.

        sorts: all nodes do what `_sort` does.
        """
        self._sorts = sorts
        self._unsorted: dict[tuple[Key, int], Area] = {}
        self._sides = sides
        self._own = own
        self._speaks = here == min(own.members)
        self._before = before
        self._known_as = known_as
        self._contents: dict[bytes, bytes] = {}
        """All that is here."""
        self._placed: set[bytes] = set()
        self.lacking: set[int] = set()
        """Sides that do not have all messages."""
        self.to_send: list[Lacked] = []
        """What this node has to bring them."""
        self.absent = 0
        """Messages that others have to bring here."""

    def gather(self, queues: Mapping[Key, Queue], moved: Mapping[Key, Key]) -> Iterator[None]:
        """Into these queues."""
        speakers = [side for side in self._sides if side.messages]
        if len(speakers) > 1 or any(self._rivals(side, key) for side in speakers for key, _ in side.messages):
            for side in speakers:
                yield from side.look(self._known_as)
            yield from self._look_here()
            for side in speakers:
                for (key, priority), chunks in side.messages.items():
                    queue = queues.get(moved.get(key, key))
                    if queue is not None:
                        yield from self._choose(side, key, priority, chunks, queue)
            for (key, priority), area in self._unsorted.items():
                self._sort(key, priority, area)
                yield
            return
        for side in speakers:
            self.lacking.update(index for index, other in enumerate(self._sides) if other is not side)
            for (key, priority), chunks in side.messages.items():
                queue = queues.get(moved.get(key, key))
                if queue is None:
                    continue
                if side is not self._own:
                    yield from self._learn(chunks, queue.areas[priority])
                elif key in self._before:  # else a frame was changed on its way to this node, or another
                    self._keep(self._before[key].areas[priority], queue, priority)

    def _rivals(self, side: Side, queue: Key) -> list[Side]:
        """Who may have read its messages; not who has dropped the whole queue."""
        return [other for other in self._sides if other is not side and other.knew(queue)]

    def is_dropped(self, queue: Key, stored: bytes, removal: Key) -> bool:
        """Does another part not have this message any more, for another reason than this operation?"""
        serial, nodeid, size = HEAD.unpack(head_of(stored))
        name = self._known_as.get(queue, queue)
        ident = ident_of(stored[STORED_IDENT_AT : STORED_IDENT_AT + IDENT_SIZE], size, name)
        return any(
            one.dropped(nodeid, serial, ident) and not one.saw(*removal)
            for one in self._sides
            if one is not self._own and one.knew(queue)
        )

    def _look_here(self) -> Iterator[None]:
        for before, queue in self._before.items():
            key = self._known_as.get(before, before)
            for area in queue.areas:
                items = iter(area.messages)
                while some := list(islice(items, HEADS_MAX)):
                    for item in filter(content_of, some):
                        ident = item[STORED_IDENT_AT : STORED_IDENT_AT + IDENT_SIZE]
                        if HEAD.unpack(head_of(item))[2] & COPY:
                            ident = ident_of(ident, COPY, key)
                        self._contents[ident] = item
                    yield

    def _keep(self, own: Area, queue: Queue, priority: int) -> None:
        """Nobody else knows anything of messages."""
        area = queue.areas[priority]
        area.messages, area.lost, area.used = own.whole()
        if self._speaks:
            self.to_send.append(Lacked(queue.key, priority, range(len(area.messages))))

    def _learn(self, chunks: Sequence[bytes], area: Area) -> Iterator[None]:
        """This node knows nothing of messages."""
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

    def _choose(
        self, side: Side, key: Key, priority: int, chunks: Sequence[bytes], queue: Queue
    ) -> Iterator[None]:
        """Those that are new, and that nobody has dropped."""
        area, rivals, places = queue.areas[priority], self._rivals(side, key), list[int]()
        name = self._known_as.get(key, key)
        for chunk in chunks:
            for head in cut(chunk):
                serial, nodeid, size = HEAD.unpack(head)
                ident = ident_of(head, size, name)
                if ident in self._placed or any(
                    one.dropped(nodeid, serial, ident) or one.has_read(side, key, Key(nodeid, serial), ident)
                    for one in rivals
                ):
                    continue
                self._placed.add(ident)
                having = [index for index, one in enumerate(self._sides) if one.listed.get(ident)]
                if not having:
                    area.lost.append(head)
                    continue
                if len(having) < len(self._sides):
                    self.lacking.update(set(range(len(self._sides))).difference(having))
                    if self._speaks and self._sides[having[0]] is self._own:
                        places.append(len(area.messages))
                if size & ABSENT and self._sorts:
                    self._unsorted[queue.key, priority] = area
                content = self._contents.get(ident)
                self.absent += content is None
                area.messages.append(content or HEAD.pack(serial, nodeid, size & ~ABSENT))
                area.used += size & SIZE
            yield
        if places:
            self.to_send.append(Lacked(queue.key, priority, places))

    def _sort(self, queue: Key, priority: int, area: Area) -> None:
        """A part does not know the places of messages that it lacked: those of each node get their order."""
        items = list(area.messages)
        by_node: dict[int, list[tuple[int, int]]] = {}
        for place, item in enumerate(items):
            serial, nodeid, _ = HEAD.unpack(head_of(item))
            by_node.setdefault(nodeid, []).append((serial, place))
        pairs = (pair for some in by_node.values() for pair in zip(sorted(some), some, strict=True))
        moved = {old: new for (_, old), (_, new) in pairs}
        area.messages = deque(items[old] for old in sorted(moved, key=moved.__getitem__))
        for index, (key, its_priority, places) in enumerate(self.to_send):
            if (key, its_priority) == (queue, priority):
                self.to_send[index] = Lacked(queue, priority, sorted(moved[place] for place in places))
