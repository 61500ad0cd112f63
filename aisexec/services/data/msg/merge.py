"""Merges the queue tables of several partitions. Every node computes the same result.

Each partition has a version vector of the operations that it has applied. Suppose that a partition lacks
something that an operation created, such as a message or a queue:

* If the partition has applied the operation, then it has since deleted the object, which stays deleted.
* Otherwise the object is new to the partition, and is kept.

This is an observed-remove set without tombstones (A. Bieniusa et al., An optimized conflict-free replicated
set, 2012).

Where order matters, the partition with more nodes comes first, and then the one with the lowest node id.

A merge has these steps. The node's table is replaced only in the last one.

1. `Merger` orders the partitions, and lets each follow the queues that earlier merges have combined.
2. `_surviving_queues` decides which queues remain, which keep their names, and which client has each open.
3. `one_for_each_name` combines the queues that different partitions have created under one name.
4. `Merger.steps` fills the queues with their messages (merge_messages) and delayed messages (merge_delays).
5. `Merger.install` merges the groups, the awaited replies and the version vectors, and replaces the table.

The result follows these rules:

* Two queues with the same name become one, with the larger size limit, and with the retention time of the
  durable one if only one was durable.
* A deleted queue or group stays deleted, however many deletions a side has missed.
  <!-- promise: merge-queues-stay-deleted --> A queue returns only if the other side has since opened it or
  sent to it, or if it expired while its reader was cut off.
* A queue group gets the queues of both sides, and the policy of the older group.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TypeVar

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.blocks import Blocks
from aisexec.services.data.msg.groups import Group
from aisexec.services.data.msg.incarnations import united
from aisexec.services.data.msg.merge_delays import merge_delays
from aisexec.services.data.msg.merge_messages import MessageMerge
from aisexec.services.data.msg.messages import GroupEntry
from aisexec.services.data.msg.partitions import Partition, resolve_durable_queues, unions
from aisexec.services.data.msg.queue import Opener, Queue
from aisexec.services.data.msg.refusals import Refusals
from aisexec.services.data.msg.table import AwaitedReply, Table, age
from aisexec.services.data.msg.transfer import Missing

_Item = TypeVar("_Item")


class Merger:
    """Computes the merge of all partitions' queues. Run `steps` to the end, and then call `install`."""

    def __init__(
        self,
        partitions: Iterable[Partition],
        table: Table,
        here: int,
        now: float,
        blocks: Blocks,
        defers_delays: bool,
    ) -> None:
        """Prepare a merge into this node's `table`. `here` is this node's id, `now` the monotonic time.

        With `defers_delays`, the snapshots lack the remaining delays of durable jobs.
        """
        self._partitions = sorted(partitions, key=_precedence)
        known_as = unions(pair for partition in self._partitions for pair in partition.moved.items())
        for partition in self._partitions:
            partition.follow(known_as)
        self._table = table
        self._now = now
        self._defers_delays = defers_delays
        self._own = next(partition for partition in self._partitions if here in partition.members)
        self.is_authoritative = self._own.is_authoritative
        """True if this node's durable queues are up to date, so that the merge uses them."""
        self._queues, self._moved = one_for_each_name(_surviving_queues(self._partitions, now))
        self._messages = MessageMerge(
            self._partitions, self._own, here, table.queues, known_as, blocks, defers_delays
        )

    @property
    def to_send(self) -> Sequence[Missing]:
        """The messages whose contents this node must send after the merge."""
        return self._messages.to_send

    @property
    def donors(self) -> dict[bytes, set[int]]:
        """The nodes that must send contents of each work queue, by its name."""
        return self._messages.donors

    @property
    def lacking(self) -> dict[int, int]:
        """Maps each node that lacks message contents to the lowest node id in its partition."""
        return {
            nodeid: min(partition.members)
            for index, partition in enumerate(self._partitions)
            if index in self._messages.lacking
            for nodeid in partition.members
        }

    def steps(self) -> Iterator[None]:
        """Merge the messages, in steps that are short enough not to hold up the token."""
        messages = self._messages
        yield from messages.merge(self._queues, self._moved)
        timed = [
            queue
            for queue in self._queues.values()
            if not (queue.durable and self._defers_delays) or queue.key in messages.with_volatile_delays
        ]
        reused, deferred = messages.reused_delayed, messages.deferred
        yield from merge_delays(self._partitions, self._own, timed, reused, deferred, self._now)

    def _keep_times(self) -> None:
        """Keep this node's times of durable jobs if they are up to date. The others follow the merge."""
        sources = [partition for partition in self._partitions if partition.is_authoritative]
        is_newest = self.is_authoritative and all(source.moves <= self._own.moves for source in sources)
        for queue in self._queues.values():
            queue.has_times = not queue.durable
        for key, old in self._table.queues.items() if is_newest else ():
            if old.durable and (merged := self._queues.get(self._moved.get(key, key))) is not None:
                old.due.update(merged.due)
                merged.due = old.due
                merged.has_times = old.has_times

    def was_read(self, queue: Key, stored: bytes, removal: Key) -> bool:
        """Return True if a client in another partition may also have read this message.

        `removal` is the operation by which this node removed the message. Partitions that applied it do not
        count.
        """
        if not self.is_authoritative and queue in self._queues and self._queues[queue].durable:
            return not self.authority_applied(*removal)
        return self._messages.is_dropped(queue, stored, removal)

    def authority_applied(self, nodeid: int, serial: int) -> bool:
        """Return True if a partition with up-to-date durable state has applied and accepted an operation."""
        return any(
            partition.has_applied(nodeid, serial) and (nodeid, serial) not in partition.refused
            for partition in self._partitions
            if partition.is_authoritative and not partition.is_from_journal
        )

    def install(self) -> None:
        """Replace this node's table with the merged one."""
        partitions = self._partitions
        table = self._table
        groups = _groups(partitions, self._queues, self._moved)
        if self._defers_delays:
            self._keep_times()
        table.replace(self._queues.values(), groups, _awaited_replies(partitions))

        version_vector = united(partition.incarnations for partition in partitions)
        # Only a node's own partition knows which run of the node's daemon is current.
        current = frozenset[int]().union(*(partition.current & partition.members for partition in partitions))
        table.set_applied(version_vector, current)

        table.moves = max(partition.moves for partition in partitions)
        table.refused = Refusals()
        table.refused.update(self._refused())
        table.left_open = {}
        for key, nodes in chain.from_iterable(partition.left_open.items() for partition in partitions):
            table.left_open.setdefault(key, set()).update(nodes)
        moved_earlier = [partition.moved.items() for partition in partitions]
        table.remember_moved(chain(*moved_earlier, self._moved.items()))
        table.remember_unlinked(chain.from_iterable(partition.unlinked for partition in partitions))

    def _refused(self) -> Iterator[Key]:
        """Yield the keys of messages that no partition accepted or that were in an outdated queue."""
        partitions = self._partitions
        for partition in partitions:
            for key in partition.discarded_messages:
                if not self.authority_applied(*key):
                    yield key
        for key in _distinct(partition.refused for partition in partitions):
            if all(key in partition.refused or not partition.has_applied(*key) for partition in partitions):
                yield key


def _precedence(partition: Partition) -> tuple[int, int]:
    """Return a sort key that puts larger partitions first, and then the one with the lowest node id."""
    return -len(partition.members), min(partition.members)


def _distinct(collections: Iterable[Iterable[_Item]]) -> Iterable[_Item]:
    """Return each item once, in the order of first appearance, which is the same on every node."""
    return dict.fromkeys(chain.from_iterable(collections))


def _awaited_replies(partitions: Sequence[Partition]) -> dict[int, AwaitedReply]:
    """Return the replies that clients await, by sender id. Only a client's own partition knows them."""
    return {
        sender_id: reply
        for partition in partitions
        for sender_id, reply in partition.awaited.items()
        if reply.nodeid in partition.members
    }


# Queues.


def _surviving_queues(partitions: Sequence[Partition], now: float) -> Iterator[Queue]:
    """Yield the queues that survive the merge, without their messages.

    A queue that one partition has unlinked or expired is deleted, unless another partition has opened it or
    sent to it in the meantime. A queue that is still open always survives, but may lose its name.
    """
    durable, stale = resolve_durable_queues(partitions)
    for key in _distinct(partition.queues for partition in partitions):
        if key in stale:
            continue
        with_queue = [partition for partition in partitions if key in partition.queues]
        holders = [partition for partition in with_queue if key not in partition.discarded]
        queue = _merged_queue(key, holders, now)
        queue.durable = key in durable
        queue.opener = _first_opener(*_openers(key, with_queue))

        # A partition with outdated durable state has no say in whether a durable queue was deleted.
        deciding = [partition for partition in partitions if partition.is_authoritative or not queue.durable]
        dropped = [partition for partition in deciding if partition.has_dropped(key)]
        linked, unlinked = _split_by_link(key, holders, dropped)
        queue.linked = bool(linked) and _has_unseen_change(key, linked, unlinked)
        is_open = queue.opener is not None
        if is_open or (queue.linked and _has_unseen_change(key, linked, dropped)):
            yield queue


def _openers(key: Key, partitions: Sequence[Partition]) -> Iterator[Opener]:
    """Yield the clients that have queue `key` open. Only a client's own partition knows that."""
    for partition in partitions:
        opener = partition.queues[key].opener
        if opener is not None and opener.key.nodeid in partition.members:
            yield opener


def _split_by_link(
    key: Key, holders: Sequence[Partition], dropped: Sequence[Partition]
) -> tuple[list[Partition], list[Partition]]:
    """Return the partitions in which queue `key` still has its name, and those that have unlinked it.

    `holders` still have the queue. The `dropped` partitions have deleted it, by an unlink or by its expiry.
    """
    unlinked = [partition for partition in holders if not partition.queues[key].linked]
    unlinked += [partition for partition in dropped if partition.has_unlinked(key)]
    linked = [partition for partition in holders if partition not in unlinked]
    return linked, unlinked


def _has_unseen_change(key: Key, holders: Sequence[Partition], others: Sequence[Partition]) -> bool:
    """Return True if each of `others` lacks the last change that one of `holders` made to queue `key`."""
    changes = [partition.queues[key].changed for partition in holders]
    return all(any(not other.has_applied(*change) for change in changes) for other in others)


def _merged_queue(key: Key, holders: Sequence[Partition], now: float) -> Queue:
    """Return an empty queue that combines the partitions' copies of it.

    The attributes come from the first partition. The last change and the close time are the latest of all.
    """
    entries = [partition.queues[key] for partition in holders]
    first = entries[0]
    queue = Queue(key, first.name, first.attributes)
    queue.set_thresholds(first.thresholds)
    queue.reached = first.reached
    queue.changed = max((entry.changed for entry in entries), key=age)
    queue.close_time = max(entry.close_time for entry in entries)
    queue.closed_at = now - min(entry.idle for entry in entries) / 1e9
    return queue


def _first_opener(*openers: Opener | None) -> Opener | None:
    """Return the client that opened the queue first. That client keeps the queue after a merge."""
    return min(filter(None, openers), key=lambda opener: (opener.time, opener.key), default=None)


def one_for_each_name(queues: Iterable[Queue]) -> tuple[dict[Key, Queue], dict[Key, Key]]:
    """Merge linked queues that have the same name. Return the remaining queues and the new redirections.

    The oldest queue absorbs the others. If it absorbs a durable queue and was not durable before, it takes
    over that queue's creation flags and retention time, so that durable messages do not expire earlier than
    promised.
    """
    remaining: dict[Key, Queue] = {}
    oldest_by_name: dict[bytes, Queue] = {}
    moved: dict[Key, Key] = {}
    for queue in sorted(queues, key=lambda queue: age(queue.key)):
        oldest = oldest_by_name.setdefault(queue.name, queue) if queue.linked else queue
        if oldest is queue:
            remaining[queue.key] = queue
            continue
        moved[queue.key] = oldest.key
        if queue.durable and not oldest.durable:
            oldest.flags = queue.flags
            oldest.retention = queue.retention
        oldest.absorb(queue)
        oldest.opener = _first_opener(oldest.opener, queue.opener)
    return remaining, moved


# Groups.


def _groups(
    partitions: Sequence[Partition], queues: Mapping[Key, Queue], moved: Mapping[Key, Key]
) -> dict[bytes, Group]:
    """Merge the queue groups.

    Groups of the same name become one group, with the policy of the oldest and the members of all. A group or
    member that any partition has deleted stays deleted.
    """
    groups: dict[bytes, Group] = {}
    for name in _distinct(partition.groups for partition in partitions):
        with_group = [partition for partition in partitions if name in partition.groups]
        holders = [holder for holder in with_group if not _is_deleted(partitions, holder.groups[name])]
        if not holders:
            continue
        oldest = min((partition.groups[name] for partition in holders), key=lambda entry: age(entry.key))
        group = Group(oldest.key, name, oldest.policy)
        for key, insertion in _surviving_members(partitions, holders, name):
            queue = queues.get(moved.get(key, key))
            if queue is not None and queue.linked and queue.key not in group.members:
                group.insert(insertion, queue)
        if group.members:  # the round robin continues from where the first partition has left it
            group.next = holders[0].groups[name].next % len(group.members)
        groups[name] = group
    return groups


def _surviving_members(
    partitions: Sequence[Partition], holders: Sequence[Partition], name: bytes
) -> Iterator[tuple[Key, Key]]:
    """Yield each queue that no partition has removed from group `name`, and the operation that inserted it.
    """
    for holder in holders:
        for key, insertion in holder.inserted[name].items():
            informed = (partition for partition in partitions if partition.has_applied(*insertion))
            if all(key in partition.inserted.get(name, ()) for partition in informed):
                yield key, insertion


def _is_deleted(partitions: Sequence[Partition], group: GroupEntry) -> bool:
    """Return True if some partition has created this group and deleted it since."""
    name = group.name
    key = group.key
    informed = (partition for partition in partitions if partition.has_applied(*key))
    return any(name not in partition.groups or partition.groups[name].key != key for partition in informed)
