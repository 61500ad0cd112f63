"""Background transfer of retained events and tombstones after a merge, while the service is in use."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence

from aisexec.services.base.part_sender import PartSender
from aisexec.services.base.service import Context
from aisexec.services.data.evt.codec import IDS_PER_MESSAGE, pack_ids, pack_retained
from aisexec.services.data.evt.events import nanoseconds_left
from aisexec.services.data.evt.limits import EVT_PART_BYTES
from aisexec.services.data.evt.messages import Copy, Forget
from aisexec.services.data.evt.retained import RetainedEvents


class Transfer(PartSender):
    """Multicasts this node's retained events and tombstones, one part at a time."""

    def __init__(self, context: Context, retained: RetainedEvents) -> None:
        super().__init__(context)
        self._retained = retained
        self._ids: deque[int] = deque()
        self._tombstones: deque[int] = deque()

    def start(self) -> None:
        """Start sending all current tombstones and events."""
        self.stop()
        self._ids = deque(self._retained.ids)
        self._tombstones = deque(self._retained.tombstones)
        self.enqueue(self._parts())

    def forget(self, event_id: int) -> None:
        """Also send the tombstone of an event cleared during the transfer, which a node may just have got."""
        if self.unfinished:
            self._tombstones.append(event_id)

    def _parts(self) -> Iterator[Sequence[bytes]]:
        while (part := self._next_part()) is not None:
            yield [part]

    def _next_part(self) -> bytes | None:
        if self._tombstones:
            ids = [self._tombstones.popleft() for _ in range(min(len(self._tombstones), IDS_PER_MESSAGE))]
            return pack_ids(Forget(ids))
        now = self._context.now
        copies: list[Copy] = []
        size = 0
        while self._ids and size < EVT_PART_BYTES:
            kept = self._retained.get(self._ids.popleft())
            if kept is None:
                continue
            if kept.until > now:
                copies.append(Copy(kept.channel, nanoseconds_left(kept.until - now), kept.event.body))
                size += len(kept.event.body)
            else:  # expired, but the coordinator may never have had it
                self._tombstones.append(kept.event.id)
        if copies:
            return pack_retained(copies)
        return self._next_part() if self._tombstones else None
