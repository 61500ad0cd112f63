"""The snapshot that a partition sends for a merge: its whole table, except the contents of messages."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from aisexec.services.base.serials import Key
from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.blocks import Blocks
from aisexec.services.data.msg.limits import MSG_HEADS_MAX
from aisexec.services.data.msg.merge_delays import delay_entries
from aisexec.services.data.msg.queue import Area, Queue
from aisexec.services.data.msg.table import Table
from aisexec_ipc.layouts.msg import MsgAttributes
from aisexec_ipc.layouts.sa import TIME_END


def snapshot(
    table: Table, now: float, blocks: Blocks | None = None, *, defers_delays: bool = False
) -> Iterator[m.Entry]:
    """Yield the snapshot entries that describe a table. `now` is the monotonic time.

    With `defers_delays`, the snapshot lacks the remaining delays of durable jobs.
    """
    for nodeid, ranges in table.incarnations.items():
        for serials in ranges:
            yield m.AppliedEntry(nodeid, serials, ended=serials != table.applied.get(nodeid))
    yield from (m.MovedEntry(key, into) for key, into in table.moved.items())
    yield from map(m.RefusedEntry, table.refused)
    for queue in table.queues.values():
        yield _live_entry(queue, now)
        for priority, area in enumerate(queue.areas):
            if area.messages or area.lost:
                yield from _message_entries(queue.key, priority, area, blocks or Blocks())
    yield from delay_entries(table, now, with_durable=not defers_delays)
    for group in table.groups.values():
        yield m.GroupEntry(group.key, group.name, group.policy, group.next)
        for inserted, queue in group.members.values():
            yield m.MemberEntry(inserted, queue.key, group.name)
    yield from map(m.UnlinkedEntry, table.unlinked)
    yield from (m.LeftOpenEntry(key, node) for key, nodes in table.left_open.items() for node in nodes)
    yield from (m.AwaitedEntry(sender_id, *reply) for sender_id, reply in table.awaited.items())
    yield m.EndEntry()


def _message_entries(queue: Key, priority: int, area: Area, blocks: Blocks) -> Iterator[m.Entry]:
    for start in range(0, len(area.lost), MSG_HEADS_MAX):
        lost = MessageList(area.lost[start : start + MSG_HEADS_MAX])
        yield m.HeadsEntry(queue, priority, lost.heads(0, len(lost)))
    for run in blocks.runs(queue, priority, area):
        if isinstance(run, range):
            yield m.HeadsEntry(queue, priority, area.messages.heads(run.start, run.stop))
        else:
            yield run


def is_complete(received: Sequence[m.Entry]) -> bool:
    """Return whether the entries received so far are a whole snapshot."""
    return bool(received) and isinstance(received[-1], m.EndEntry)


def stored_entry(queue: Queue) -> m.QueueEntry:
    """Return a queue's entry for the journal, without the fields that change while the queue is in use."""
    attributes = MsgAttributes(tuple(area.size for area in queue.areas), queue.retention, queue.flags)
    return m.QueueEntry(
        queue.key, queue.name, attributes, queue.thresholds, queue.key, queue.linked, queue.durable
    )


def _live_entry(queue: Queue, now: float) -> m.QueueEntry:
    idle = 0.0 if queue.opener is not None else now - queue.closed_at
    return stored_entry(queue)._replace(
        changed=queue.changed,
        reached=queue.reached,
        opener=queue.opener,
        close_time=queue.close_time,
        idle=min(max(0, int(idle * 1e9)), TIME_END),
    )
