"""The replicated table of queues and groups. All nodes apply the same operations in the same order."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from aisexec.services.base.serials import Key
from aisexec.services.base.slices import Garbage
from aisexec.services.data.msg.groups import Group
from aisexec.services.data.msg.ident_map import IdentMap
from aisexec.services.data.msg.incarnations import Incarnations, SerialRange
from aisexec.services.data.msg.items import HEAD_SIZE, as_copy, content_of, size_of
from aisexec.services.data.msg.limits import (
    MSG_GROUPS_MAX,
    MSG_MEMBERS_MAX,
    MSG_MOVED_MAX,
    MSG_QUEUES_MAX,
    MSG_UNLINKED_MAX,
)
from aisexec.services.data.msg.queue import Opener, Queue
from aisexec.services.data.msg.refusals import Refusals
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgAttributes, MsgChange, MsgOpenFlag, MsgPolicy, MsgThresholds
from aisexec_ipc.structure import NamedTuple


class Change(NamedTuple):
    """A change to a group that a local client tracks."""

    group: bytes
    policy: int
    queue: bytes
    change: MsgChange
    members: Sequence[bytes]
    """The names of the group's queues after the change."""


class AwaitedReply(NamedTuple):
    """A reply that a client on `nodeid` waits for. `room` is the size of its buffer."""

    nodeid: int
    room: int


class Moves(NamedTuple):
    """Orders replicas by their last operation that delayed, woke or requeued jobs: its ring and number."""

    ring_seq: int = 0
    number: int = 0


def age(key: Key) -> tuple[int, int]:
    """Return the sort key that orders queues, groups and operations from oldest to youngest."""
    return key.serial, key.nodeid


def followed(moved: Iterable[tuple[Key, Key]]) -> dict[Key, Key]:
    """Map each redirected queue to the queue at the end of its chain of redirections.

    There are no cycles, because a redirection always leads to an older queue.
    """
    found: dict[Key, Key] = {}
    for key, other in sorted(moved, key=lambda pair: age(pair[0])):
        found[key] = found.get(other, other)
    return found


class Table:
    """One replica of all queues and groups. Notifications for clients collect in `changes` and `crossed`."""

    def __init__(self, free: Callable[[Garbage], None] = lambda garbage: None) -> None:
        """`free` gets the containers that a purge has left over."""
        self._free = free
        self.queues: dict[Key, Queue] = {}
        self.names: dict[bytes, Queue] = {}
        self.opened: dict[Key, Queue] = {}
        """The open queues, by the key of their Open operation."""
        self.has_durable = False
        """True once any queue has been durable. While it is False, sends skip the durability checks."""
        self.groups: dict[bytes, Group] = {}
        self.awaited: dict[int, AwaitedReply] = {}
        """The awaited replies, by sender id."""
        self.messages = 0
        self.bytes = 0
        self.applied: dict[int, SerialRange] = {}
        """For each node, the operations applied from the current run of its daemon."""
        self.applied_before: Incarnations = {}
        """For each node, the operations applied from earlier runs of its daemon."""
        self.absent = 0
        """The number of placeholders: queued messages whose contents have not arrived yet."""
        self.unlinked: dict[Key, None] = {}
        """The tombstones of unlinked queues, sorted by the queues' creation. The oldest ones are dropped."""
        self.left_open: dict[Key, set[int]] = {}
        """The queues that absent nodes may still have open, with those nodes. An expiry removes an entry.

        A queue that is listed here and no longer exists has been unlinked, even if its tombstone is gone.
        """
        self.moved: dict[Key, Key] = {}
        """Maps each queue that a merge has absorbed to the queue of the same name that absorbed it."""
        self.synchronised = True
        """False from a transitional configuration until synchronisation ends.

        While it is False, a full queue accepts further messages, because members may disagree on how full it
        is.
        """
        self.moves = Moves()
        self.refused = Refusals()
        self.tracked: set[bytes] = set()
        """Names of the groups that local clients track."""
        self.changes: list[Change] = []
        self.crossed: list[Queue | Group] = []
        """Queues and groups that have crossed a capacity threshold and are yet to be reported."""

    def record(self, nodeid: int, serial: int) -> None:
        """Record that an operation of `nodeid` has been applied."""
        seen = self.applied.get(nodeid)
        # This runs for every message on every node, and the constructor would double its time.
        self.applied[nodeid] = tuple.__new__(SerialRange, (serial if seen is None else seen.first, serial))

    @property
    def incarnations(self) -> Incarnations:
        """This replica's version vector: all operations that it has applied."""
        nodes = dict.fromkeys((*self.applied_before, *self.applied))
        present = {nodeid: (seen,) for nodeid, seen in self.applied.items()}
        return {n: (*self.applied_before.get(n, ()), *present.get(n, ())) for n in nodes}

    # Queues.

    def open(
        self, name: bytes, key: Key, attributes: MsgAttributes, flags: int, pid: int, time: int
    ) -> tuple[CsError, Queue | None]:
        """Open a queue for the operation `key`, creating it if `flags` ask for that."""
        queue = self.names.get(name)
        if queue is None:
            if not flags & MsgOpenFlag.CREATE:
                return CsError.NOT_EXIST, None
            if len(self.queues) >= MSG_QUEUES_MAX:
                return CsError.NO_RESOURCES, None
            queue = self.queues[key] = self.names[name] = Queue(key, name, attributes)
        elif queue.opener is not None:
            return CsError.BUSY, None
        elif flags & MsgOpenFlag.CREATE and not _has_attributes(queue, attributes):
            return CsError.EXIST, None
        queue.opener = Opener(key, pid, time)
        queue.close_time = 0
        queue.changed = key
        self.opened[key] = queue
        if flags & MsgOpenFlag.EMPTY:
            self.purge(queue)
        self._state_changed(queue)
        return CsError.OK, queue

    def declare(self, name: bytes, key: Key, attributes: MsgAttributes, time: int) -> Queue | None:
        """Return the queue `name`, creating it closed if necessary. Return None if there are too many."""
        if name not in self.names and len(self.queues) < MSG_QUEUES_MAX:
            queue = self.queues[key] = self.names[name] = Queue(key, name, attributes)
            queue.close_time = time
        return self.names.get(name)

    def close(self, key: Key, time: int, now: float) -> Queue | None:
        """Close and return the queue that the operation `key` opened; return None if it is not open."""
        queue = self.opened.pop(key, None)
        if queue is None:
            return None
        queue.opener = None
        queue.close_time, queue.closed_at = time, now
        if queue.linked:
            self._state_changed(queue)
        else:
            self.drop(queue)
        return queue

    def unlink(self, queue: Queue) -> None:
        """Free a queue's name. The queue itself is deleted once it is closed."""
        for name in sorted(queue.groups):
            self.remove(self.groups[name], queue)
        assert queue.linked, "a queue is unlinked only once"
        del self.names[queue.name]
        queue.linked = False
        self.remember_unlinked([queue.key])
        if queue.opener is None:
            self.drop(queue)

    def remember_unlinked(self, keys: Iterable[Key]) -> None:
        """Add tombstones for unlinked queues. At the limit, those of the oldest queues are dropped."""
        self.unlinked.update(dict.fromkeys(keys))
        latest = sorted(self.unlinked, key=age)[-MSG_UNLINKED_MAX:]
        self.unlinked = dict.fromkeys(latest)

    def remember_moved(self, moved: Iterable[tuple[Key, Key]]) -> None:
        """Replace the redirections of merged queues. Keep only the newest that lead to an existing queue."""
        known = followed(moved)
        there = [key for key, other in known.items() if other in self.queues and key not in self.queues]
        self.moved = {key: known[key] for key in sorted(there, key=age)[-MSG_MOVED_MAX:]}

    def expire(self, queue: Queue) -> None:
        """Delete a closed queue whose retention time has passed."""
        for name in sorted(queue.groups):
            self.remove(self.groups[name], queue)
        del self.names[queue.name]
        self.left_open.pop(queue.key, None)
        self.drop(queue)

    def drop(self, queue: Queue) -> None:
        """Delete a queue and its messages."""
        assert queue.opener is None, "an open queue must not be deleted"
        self.purge(queue)
        del self.queues[queue.key]

    # Messages.

    def send(
        self, name: bytes, key: Key, priority: int, stored: bytes, size: int, limit: int
    ) -> tuple[CsError, list[Queue]]:
        """Append a message to the queue or group `name`, and return the queues that got it.

        `key` identifies the Send operation; `limit` is the maximum number of messages in an area.
        """
        group = self.groups.get(name)
        if group is None:
            queue = self.names.get(name)
            if queue is None:
                return CsError.NOT_EXIST, []
            if not self._fits(queue, priority, size, limit):
                return CsError.QUEUE_FULL, []
            self.add(queue, key, priority, stored, size)
            return CsError.OK, [queue]
        if not group.members:
            return CsError.QUEUE_NOT_AVAILABLE, []
        chosen = group.choose(key.nodeid, priority, lambda member: self._fits(member, priority, size, limit))
        if group.policy == MsgPolicy.BROADCAST:
            stored = as_copy(stored)
        for queue in chosen:
            self.add(queue, key, priority, stored, size)
        return (CsError.OK, list(chosen)) if chosen else (CsError.QUEUE_FULL, [])

    def is_durable(self, name: bytes) -> bool:
        """Return whether `name` is a durable queue, or a group that contains one."""
        if not self.has_durable:
            return False
        group, queue = self.groups.get(name), self.names.get(name)
        if group is not None:
            return any(member.durable for member in group.queues)
        return queue is not None and queue.durable

    def refuse(self, key: Key) -> None:
        """Record that a message was refused, because another node may have accepted it as the ring broke."""
        self.refused.add(key)

    def has_room(self, name: bytes, priority: int, size: int, limit: int) -> bool:
        """Return whether the queue `name`, or any queue of that group, has room: see `Queue.fits`."""
        if (group := self.groups.get(name)) is not None:
            return any(queue.fits(priority, size, limit) for _, queue in group.members.values())
        return name in self.names and self.names[name].fits(priority, size, limit)

    def _fits(self, queue: Queue, priority: int, size: int, limit: int) -> bool:
        return queue.fits(priority, size, limit) if self.synchronised else queue.areas[priority].size > 0

    def add(self, queue: Queue, key: Key, priority: int, item: bytes, size: int) -> None:
        """Append a message to the area of its priority."""
        queue.changed = key
        area = queue.areas[priority]
        area.messages.append(item)
        area.used += size
        self.messages += 1
        self.bytes += size
        if area.used >= area.reached and not queue.reached:
            self._check_thresholds(queue)

    def take(self, queue: Queue, upto: tuple[int, ...]) -> list[bytes]:
        """Remove and return a queue's messages before the position given for each priority."""
        taken = queue.take(upto)
        self.messages -= len(taken)
        self.bytes -= sum(map(size_of, taken))
        if self.absent:
            self.absent -= sum(len(item) == HEAD_SIZE for item in taken)
        if queue.reached:
            self._check_thresholds(queue)
        return taken

    def take_first(self, queue: Queue, priority: int) -> None:
        """Remove the first message of one priority. Its content must be present."""
        area = queue.areas[priority]
        size = size_of(area.messages.popleft())
        area.replaced.discard(area.first)
        area.first += 1
        area.used -= size
        self.messages -= 1
        self.bytes -= size
        if queue.reached:
            self._check_thresholds(queue)

    def purge(self, queue: Queue) -> int:
        """Remove all messages of a queue, and return the number of those that could have been read."""
        count = sum(len(area.messages) for area in queue.areas)
        self.messages -= count
        for area in queue.areas:
            self.bytes -= area.used
            self.absent -= area.absent
            self._free(area.take_all())
            self._free(area.lost)
            area.lost = []  # a merge would otherwise restore these
        self._free(queue.due)
        queue.due = IdentMap()
        if queue.reached:
            self._check_thresholds(queue)
        return count

    def set_thresholds(self, queue: Queue, thresholds: MsgThresholds) -> None:
        """Set a queue's capacity thresholds, and check it against them."""
        queue.set_thresholds(thresholds)
        self._check_thresholds(queue)

    def _check_thresholds(self, queue: Queue) -> None:
        if not queue.update_reached():
            return
        self.crossed.append(queue)
        for name in sorted(queue.groups):
            group = self.groups[name]
            reached = all(member.reached for member in group.queues)
            if reached is not group.reached:
                group.reached = reached
                self.crossed.append(group)

    # Groups.

    def create_group(self, name: bytes, key: Key, policy: int) -> CsError:
        if name in self.groups:
            return CsError.EXIST
        if len(self.groups) >= MSG_GROUPS_MAX:
            return CsError.NO_RESOURCES
        if policy not in tuple(MsgPolicy):
            return CsError.INVALID_PARAM
        self.groups[name] = Group(key, name, policy)
        return CsError.OK

    def insert(self, name: bytes, queue_name: bytes, key: Key, limit: int) -> CsError:
        """Add a queue to the group `name`, which may have at most `limit` members."""
        group, queue = self.groups.get(name), self.names.get(queue_name)
        if group is None or queue is None:
            return CsError.NOT_EXIST
        if queue.key in group.members:
            return CsError.EXIST
        if len(group.members) >= min(limit, MSG_MEMBERS_MAX):
            return CsError.NO_RESOURCES
        group.insert(key, queue)
        self._changed(group, queue, MsgChange.ADDED)
        return CsError.OK

    def remove(self, group: Group, queue: Queue) -> None:
        group.remove(queue)
        self._changed(group, queue, MsgChange.REMOVED)

    def delete_group(self, name: bytes) -> CsError:
        """Delete a group. Its queues remain."""
        group = self.groups.get(name)
        if group is None:
            return CsError.NOT_EXIST
        for queue in group.queues:
            self.remove(group, queue)
        del self.groups[name]
        return CsError.OK

    def _state_changed(self, queue: Queue) -> None:
        for name in sorted(queue.groups):
            self._changed(self.groups[name], queue, MsgChange.STATE_CHANGED)

    def _changed(self, group: Group, queue: Queue, change: MsgChange) -> None:
        if group.name in self.tracked:
            members = [member.name for member in group.queues]
            self.changes.append(Change(group.name, group.policy, queue.name, change, members))

    # Synchronisation.

    def replace(
        self, queues: Iterable[Queue], groups: dict[bytes, Group], awaited: dict[int, AwaitedReply]
    ) -> None:
        """Replace the table's contents with the result of a merge."""
        before, self.queues = self.queues, {queue.key: queue for queue in queues}
        kept = {id(queue.due) for queue in self.queues.values()}
        for queue in before.values():
            if id(queue.due) not in kept:
                self._free(queue.due)
        self.has_durable |= any(queue.durable for queue in self.queues.values())
        self.names = {queue.name: queue for queue in self.queues.values() if queue.linked}
        self.opened = {queue.opener.key: queue for queue in self.queues.values() if queue.opener is not None}
        self.groups, self.awaited = groups, awaited
        self._count()

    def set_applied(self, incarnations: Incarnations, present: Collection[int]) -> None:
        """Install the merged version vector. A `present` node's last range is its current daemon run."""
        self.applied = {nodeid: some[-1] for nodeid, some in incarnations.items() if nodeid in present}
        self.applied_before = {
            nodeid: before
            for nodeid, some in incarnations.items()
            if (before := some[:-1] if nodeid in present else some)
        }

    def fill(self, queue: Key, priority: int, position: int, stored: bytes) -> None:
        """Store a transferred message at its position, if that position still holds a placeholder."""
        known = self.queues.get(queue)
        if known is None:
            return
        area = known.areas[priority]
        index = position - area.first
        if 0 <= index < len(area.messages) and not content_of(area.messages[index]):
            area.messages[index] = stored
            area.absent -= 1
            self.absent -= 1

    def mark_absent_lost(self) -> None:
        """Move all placeholders to `Area.lost`, because no member has their contents.

        A later merge can restore the messages.
        """
        for queue in self.queues.values() if self.absent else ():
            for area in queue.areas:
                area.mark_absent_lost()
        self._count()

    def _count(self) -> None:
        areas = [area for queue in self.queues.values() for area in queue.areas]
        self.messages = sum(len(area.messages) for area in areas)
        self.bytes = sum(area.used for area in areas)
        self.absent = sum(area.absent for area in areas)

    def drop_departed(self, present: Collection[int], time: int, now: float) -> None:
        """Close the queues and drop the awaited replies of nodes that are not in `present`."""
        for key in [key for key in self.opened if key.nodeid not in present]:
            self.left_open.setdefault(self.opened[key].key, set()).add(key.nodeid)
            self.close(key, time, now)
        absent = [(key, nodes.difference(present)) for key, nodes in self.left_open.items()]
        self.left_open = dict([(key, nodes) for key, nodes in absent if nodes][-MSG_QUEUES_MAX:])
        for queue in self.queues.values():
            if queue.opener is None and not queue.close_time:
                queue.close_time, queue.closed_at = time, now
        self.awaited = {
            number: awaited for number, awaited in self.awaited.items() if awaited.nodeid in present
        }

    # Notifications.

    def take_changes(self) -> list[Change]:
        """Return and clear the collected group changes."""
        changes, self.changes = self.changes, []
        return changes

    def __iter__(self) -> Iterator[Queue]:
        return iter(self.names.values())


def _has_attributes(queue: Queue, attributes: MsgAttributes) -> bool:
    sizes = tuple(area.size for area in queue.areas)
    return (sizes, queue.flags) == (attributes.area_sizes, attributes.creation_flags)
