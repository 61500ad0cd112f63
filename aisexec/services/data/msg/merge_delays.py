"""Carries the remaining delays of jobs through a merge.

Monotonic clocks cannot be compared, so a snapshot has the time that is left. Each node counts it from a
moment after it has received the snapshot. A merge can therefore lengthen a delay, but cannot shorten it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from math import ceil

from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg.items import IDENT_SIZE, content_of, head_of
from aisexec.services.data.msg.limits import MSG_HEADS_MAX
from aisexec.services.data.msg.partitions import Partition
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Moves, Table
from aisexec.services.data.msg.work.jobs import delay_of, delayed, undelayed
from aisexec_ipc.layouts.msg_work import DELAY_MAX


def delay_entries(table: Table, now: float) -> Iterator[m.Entry]:
    """Yield the snapshot entries about a table's delayed jobs."""
    if table.moves != Moves():
        yield m.MovesEntry(*table.moves)
    for queue in table.queues.values():
        delays = _remaining(queue, now)
        while queue.is_work_queue and (chunk := b"".join(islice(delays, MSG_HEADS_MAX))):
            yield m.DelaysEntry(queue.key, chunk)


def _remaining(queue: Queue, now: float) -> Iterator[bytes]:
    area = queue.areas[DELAYED]
    for item in chain(area.lost, area.messages):
        ident = head_of(item)[:IDENT_SIZE]
        if ident in queue.due:
            yield m.DELAY.pack(ident, max(0, ceil(1000 * (queue.due[ident] - now))))
        elif content_of(item):
            yield m.DELAY.pack(ident, delay_of(item))


def merge_delays(
    partitions: Sequence[Partition], own: Partition, queues: Iterable[Queue], reused: set[bytes], now: float
) -> Iterator[None]:
    """Set the times at which the delayed jobs of the merged queues are due, in short steps.

    The partitions count in the order in which `MessageMerge` has placed their jobs. `reused` are the local
    copies that it took without comparing them, and that may date from before their delay.
    """
    remaining: dict[bytes, tuple[int, bool]] = {}
    for partition in sorted(partitions, key=lambda partition: partition.moves, reverse=True):
        for key, chunk in partition.delays:
            if key not in partition.discarded:
                for ident, left in m.DELAY.iter_unpack(chunk):
                    remaining.setdefault(ident, (min(left, DELAY_MAX), partition is own))
                yield
    for queue in queues if remaining else ():
        area = queue.areas[DELAYED]
        if not queue.is_work_queue:
            continue
        for index, item in enumerate(chain(area.messages, area.lost)):
            if found := remaining.get(ident := head_of(item)[:IDENT_SIZE]):
                left, is_own = found
                queue.due[ident] = now + left / 1000
                if not is_own and item in reused:
                    area.messages[index] = delayed(undelayed(item), left)
            if index % MSG_HEADS_MAX == 0:
                yield
