"""Carries the remaining delays of jobs through a merge.

Monotonic clocks cannot be compared, so a snapshot has the time that is left. Each node counts it from a
moment after it has received the snapshot. A merge can therefore lengthen a delay, but cannot shorten it.

The times of durable jobs normally follow the merge instead (see `delay_transfer`).
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from math import ceil
from typing import Final

from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.items import HEAD_SIZE, IDENT, IDENT_SIZE, content_of
from aisexec.services.data.msg.limits import MSG_HEADS_MAX
from aisexec.services.data.msg.partitions import Partition
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.table import Moves, Table
from aisexec.services.data.msg.work.jobs import delay_of, delayed, undelayed
from aisexec_ipc.layouts.msg_work import DELAY_MAX

_IDENT_OF_HEAD: Final = struct.Struct(f"{IDENT_SIZE}s{HEAD_SIZE - IDENT_SIZE}x")


def ident_runs(items: MessageList) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the first index and the identities of each run of jobs that one step handles.

    All services wait for the merge, so the code below avoids a function call for each job.
    """
    for start in range(0, len(items), MSG_HEADS_MAX):
        yield (
            start,
            [ident for (ident,) in _IDENT_OF_HEAD.iter_unpack(items.heads(start, start + MSG_HEADS_MAX))],
        )


def delay_entries(table: Table, now: float, *, with_durable: bool) -> Iterator[m.Entry]:
    """Yield the snapshot entries about a table's delayed jobs."""
    if table.moves != Moves():
        yield m.MovesEntry(*table.moves)
    for queue in table.queues.values():
        if queue.durable and not with_durable:
            continue
        area = queue.areas[DELAYED]
        for items in (MessageList(area.lost), area.messages) if queue.is_work_queue else ():
            for start, idents in ident_runs(items):
                if chunk := _packed_delays(queue, idents, items.between(start, start + len(idents)), now):
                    yield m.DelaysEntry(queue.key, chunk)


def _packed_delays(queue: Queue, idents: list[bytes], items: list[bytes], now: float) -> bytes:
    pack, packed = m.DELAY.pack, []
    for ident, due, item in zip(idents, queue.due.get_many(idents), items, strict=True):
        if due is not None:
            packed.append(pack(ident, ceil(1000 * (due - now)) if due > now else 0))
        elif content_of(item):
            packed.append(pack(ident, delay_of(item)))
    return b"".join(packed)


def merge_delays(
    partitions: Sequence[Partition],
    own: Partition,
    queues: Iterable[Queue],
    reused: set[bytes],
    deferred: set[bytes],
    now: float,
) -> Iterator[None]:
    """Set the times at which the delayed jobs of the merged queues are due, in short steps.

    The partitions count in the order in which `MessageMerge` has placed their jobs. `reused` are the local
    copies that it took without comparing them, and that may date from before their delay. `deferred` are the
    identities of the jobs whose time follows the merge, so that any time in a snapshot is an outdated one.
    """
    reused_idents, unseen = set[bytes](), iter(reused)
    while some := list(islice(unseen, MSG_HEADS_MAX)):
        reused_idents.update(item[IDENT] for item in some)
        yield
    remaining: dict[bytes, int] = {}
    outdated: set[bytes] = set()  # the reused jobs whose delay comes from another partition
    by_precedence = sorted(partitions, key=lambda partition: partition.moves, reverse=True)
    # The entry that counts is read last, and replaces the others.
    for partition in reversed(by_precedence):
        for key, chunk in reversed(partition.delays):
            if key not in partition.discarded:
                listed = dict(reversed(list(m.DELAY.iter_unpack(chunk))))
                remaining.update(listed)
                update = outdated.difference_update if partition is own else outdated.update
                update(reused_idents.intersection(listed))
                yield
    for queue in queues if remaining else ():
        area = queue.areas[DELAYED]
        for items in (area.messages, MessageList(area.lost)) if queue.is_work_queue else ():
            for start, idents in ident_runs(items):
                for index, (ident, left) in enumerate(
                    zip(idents, map(remaining.get, idents), strict=True), start
                ):
                    if left is not None and ident not in deferred:
                        capped = left if left < DELAY_MAX else DELAY_MAX
                        queue.due[ident] = now + capped / 1000
                        if ident in outdated and items[index] in reused:
                            items[index] = delayed(undelayed(items[index]), capped)
                yield
