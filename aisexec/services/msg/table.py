"""All queues and groups: the same on all nodes, which do the same in the same order."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from aisexec.services.msg.groups import Group
from aisexec.services.msg.items import HEAD_SIZE, content_of, size_of
from aisexec.services.msg.limits import (
    MSG_GROUPS_MAX,
    MSG_MEMBERS_MAX,
    MSG_MOVED_MAX,
    MSG_QUEUES_MAX,
    MSG_REFUSED_MAX,
    MSG_UNLINKED_MAX,
)
from aisexec.services.msg.messages import COPIES, COPIES_AT
from aisexec.services.msg.queue import Opener, Queue
from aisexec.services.msg.seen import Lives, Seen
from aisexec.services.serials import Key
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgAttributes, MsgChange, MsgOpenFlag, MsgPolicy, MsgThresholds

NO_LIMIT = 2**32


class Change(NamedTuple):
    """Of a group that a program of this node tracks."""

    group: bytes
    policy: int
    queue: bytes
    change: MsgChange
    members: Sequence[bytes]
    """After it."""


class Asked(NamedTuple):
    """Somebody waits for a reply."""

    nodeid: int
    room: int


def age(key: Key) -> tuple[int, int]:
    """By this queues and groups are put in order, the oldest first."""
    return key.serial, key.nodeid


def followed(moved: Iterable[tuple[Key, Key]]) -> dict[Key, Key]:
    """Queues, and where their messages are in the end.  They always go to an older one."""
    found: dict[Key, Key] = {}
    for key, other in sorted(moved, key=lambda pair: age(pair[0])):
        found[key] = found.get(other, other)
    return found


class Table:
    """What came of an operation for programs is added to `changes` and `crossed`."""

    def __init__(self) -> None:
        self.queues: dict[Key, Queue] = {}
        self.names: dict[bytes, Queue] = {}
        self.opened: dict[Key, Queue] = {}
        """By the operation that opened it."""
        self.has_durable = False
        """Or had some."""
        self.groups: dict[bytes, Group] = {}
        self.asked: dict[int, Asked] = {}
        """By sender id."""
        self.messages = 0
        self.bytes = 0
        self.seen: dict[int, Seen] = {}
        """By node, those of its present life, ..."""
        self.seen_before: Lives = {}
        """... and of earlier ones."""
        self.absent = 0
        """Messages that others have yet to bring here."""
        self.unlinked: dict[Key, None] = {}
        """Queues that have lost their names, the latest last."""
        self.moved: dict[Key, Key] = {}
        """Queues that have become one with another of the same name, which is there: the latest last."""
        self.breaking = False
        """From here on other nodes may get other messages: none is refused for want of room."""
        self.refused: deque[Key] = deque(maxlen=MSG_REFUSED_MAX)
        """The latest messages for which there was no room, as far as nobody is known to have them."""
        self.tracked: set[bytes] = set()
        """Groups whose changes programs of this node want to hear."""
        self.changes: list[Change] = []
        self.crossed: list[Queue | Group] = []
        """Those that have become short of room, or are no more."""

    def saw(self, nodeid: int, serial: int) -> None:
        """An operation of a node is carried out."""
        seen = self.seen.get(nodeid)
        self.seen[nodeid] = Seen(serial if seen is None else seen.first, serial)

    @property
    def lives(self) -> Lives:
        """All operations that were carried out here."""
        nodes = dict.fromkeys((*self.seen_before, *self.seen))
        present = {nodeid: (seen,) for nodeid, seen in self.seen.items()}
        return {n: (*self.seen_before.get(n, ()), *present.get(n, ())) for n in nodes}

    # Queues.

    def open(
        self, name: bytes, key: Key, attributes: MsgAttributes, flags: int, pid: int, time: int
    ) -> tuple[CsError, Queue | None]:
        """By an operation of a program."""
        queue = self.names.get(name)
        if queue is None:
            if not flags & MsgOpenFlag.CREATE:
                return CsError.NOT_EXIST, None
            if len(self.queues) >= MSG_QUEUES_MAX:
                return CsError.NO_RESOURCES, None
            queue = self.queues[key] = self.names[name] = Queue(key, name, attributes)
        elif queue.opener is not None:
            return CsError.BUSY, None
        elif flags & MsgOpenFlag.CREATE and not _agrees(queue, attributes):
            return CsError.EXIST, None
        queue.opener = Opener(key, pid, time)
        queue.close_time = 0
        queue.changed = key
        self.opened[key] = queue
        if flags & MsgOpenFlag.EMPTY:
            self.purge(queue)
        self._state_changed(queue)
        return CsError.OK, queue

    def load(self, queue: Queue) -> None:
        """It has outlived a power cut."""
        self.has_durable = True
        self.queues[queue.key] = self.names[queue.name] = queue
        self._count()

    def close(self, key: Key, time: int, now: float) -> Queue | None:
        """What that operation opened; None when it is closed already."""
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
        """Its name is free; who has it open may go on."""
        for name in sorted(queue.groups):
            self.remove(self.groups[name], queue)
        del self.names[queue.name]
        queue.linked = False
        self.remember_unlinked([queue.key])
        if queue.opener is None:
            self.drop(queue)

    def remember_unlinked(self, keys: Iterable[Key]) -> None:
        """Those that have lost their names last, on all nodes the same."""
        self.unlinked.update(dict.fromkeys(keys))
        latest = sorted(self.unlinked, key=age)[-MSG_UNLINKED_MAX:]
        self.unlinked = dict.fromkeys(latest)

    def remember_moved(self, moved: Iterable[tuple[Key, Key]]) -> None:
        """Queues that are one with another now, the latest of all nodes; of those that are there yet."""
        known = followed(moved)
        there = [key for key, other in known.items() if other in self.queues and key not in self.queues]
        self.moved = {key: known[key] for key in sorted(there, key=age)[-MSG_MOVED_MAX:]}

    def expire(self, queue: Queue) -> None:
        """Nobody has opened it for too long."""
        for name in sorted(queue.groups):
            self.remove(self.groups[name], queue)
        del self.names[queue.name]
        self.drop(queue)

    def drop(self, queue: Queue) -> None:
        """It is over."""
        self.purge(queue)
        del self.queues[queue.key]

    # Messages.

    def send(
        self, name: bytes, key: Key, priority: int, stored: bytes, size: int, most: int
    ) -> tuple[CsError, list[Queue]]:
        """Who gets it.  key: of the operation that sends it.  most: messages that a queue may have."""
        if self.breaking:
            most = NO_LIMIT
        group = self.groups.get(name)
        if group is None:
            queue = self.names.get(name)
            if queue is None:
                return CsError.NOT_EXIST, []
            if not self._fits(queue, priority, size, most):
                return CsError.QUEUE_FULL, []
            self.add(queue, key, priority, stored, size)
            return CsError.OK, [queue]
        if not group.members:
            return CsError.QUEUE_NOT_AVAILABLE, []
        chosen = group.choose(key.nodeid, priority, lambda one: self._fits(one, priority, size, most))
        if group.policy == MsgPolicy.BROADCAST:
            stored = stored[:COPIES_AT] + COPIES + stored[COPIES_AT + len(COPIES) :]
        for queue in chosen:
            self.add(queue, key, priority, stored, size)
        return (CsError.OK, list(chosen)) if chosen else (CsError.QUEUE_FULL, [])

    def is_durable(self, name: bytes) -> bool:
        """What is sent there may have to be there for good."""
        if not self.has_durable:
            return False
        group, queue = self.groups.get(name), self.names.get(name)
        if group is not None:
            return any(one.durable for one in group.queues)
        return queue is not None and queue.durable

    def refuse(self, key: Key) -> None:
        """This message has found no room here; nor has it elsewhere, unless the ring is breaking there."""
        self.refused.append(key)

    def refusal(self, name: bytes, priority: int, size: int) -> CsError:
        """Why nobody can get such a message, however much is read before it; OK: somebody can."""
        group, queue = self.groups.get(name), self.names.get(name)
        if group is None and queue is None:
            return CsError.NOT_EXIST
        queues = [queue] if group is None else group.queues
        if not queues:
            return CsError.QUEUE_NOT_AVAILABLE
        fits = any(one is not None and one.areas[priority].size >= max(size, 1) for one in queues)
        return CsError.OK if fits else CsError.QUEUE_FULL

    def _fits(self, queue: Queue, priority: int, size: int, most: int) -> bool:
        area = queue.areas[priority]
        return area.size > 0 if self.breaking else area.fits(size, most)

    def add(self, queue: Queue, key: Key, priority: int, item: bytes, size: int) -> None:
        """One more message, behind all others of its priority."""
        queue.changed = key
        area = queue.areas[priority]
        area.messages.append(item)
        area.used += size
        self.messages += 1
        self.bytes += size
        if area.used >= area.reached and not queue.reached:
            self._look_at_room(queue)

    def take(self, queue: Queue, upto: tuple[int, ...]) -> list[bytes]:
        """Messages before these places."""
        taken = queue.take(upto)
        self.messages -= len(taken)
        self.bytes -= sum(map(size_of, taken))
        if self.absent:
            self.absent -= sum(len(item) == HEAD_SIZE for item in taken)
        if queue.reached:
            self._look_at_room(queue)
        return taken

    def purge(self, queue: Queue) -> int:
        """All messages; how many there were."""
        return len(self.take(queue, tuple(area.end for area in queue.areas)))

    def set_thresholds(self, queue: Queue, thresholds: MsgThresholds) -> None:
        """From when on it is short of room."""
        queue.set_thresholds(thresholds)
        self._look_at_room(queue)

    def _look_at_room(self, queue: Queue) -> None:
        if not queue.crosses():
            return
        self.crossed.append(queue)
        for name in sorted(queue.groups):
            group = self.groups[name]
            reached = all(one.reached for one in group.queues)
            if reached is not group.reached:
                group.reached = reached
                self.crossed.append(group)

    # Groups.

    def create_group(self, name: bytes, key: Key, policy: int) -> CsError:
        """An empty one."""
        if name in self.groups:
            return CsError.EXIST
        if len(self.groups) >= MSG_GROUPS_MAX:
            return CsError.NO_RESOURCES
        if policy not in tuple(MsgPolicy):
            return CsError.INVALID_PARAM
        self.groups[name] = Group(key, name, policy)
        return CsError.OK

    def insert(self, name: bytes, queue_name: bytes, key: Key, most: int) -> CsError:
        """A queue into a group.  most: queues that it may have."""
        group, queue = self.groups.get(name), self.names.get(queue_name)
        if group is None or queue is None:
            return CsError.NOT_EXIST
        if queue.key in group.members:
            return CsError.EXIST
        if len(group.members) >= min(most, MSG_MEMBERS_MAX):
            return CsError.NO_RESOURCES
        group.insert(key, queue)
        self._changed(group, queue, MsgChange.ADDED)
        return CsError.OK

    def remove(self, group: Group, queue: Queue) -> None:
        """A member."""
        group.remove(queue)
        self._changed(group, queue, MsgChange.REMOVED)

    def delete_group(self, name: bytes) -> CsError:
        """With all memberships."""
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

    # When nodes meet.

    def replace(
        self,
        queues: Iterable[Queue],
        groups: dict[bytes, Group],
        asked: dict[int, Asked],
        absent: int,
    ) -> None:
        """Take over what the nodes have agreed on."""
        self.queues = {queue.key: queue for queue in queues}
        self.has_durable |= any(queue.durable for queue in self.queues.values())
        self.names = {queue.name: queue for queue in self.queues.values() if queue.linked}
        self.opened = {queue.opener.key: queue for queue in self.queues.values() if queue.opener is not None}
        self.groups, self.asked, self.absent = groups, asked, absent
        self._count()

    def know(self, lives: Lives, present: Collection[int]) -> None:
        """What all have seen.  present: nodes that are in the latest of these lives."""
        self.seen = {nodeid: some[-1] for nodeid, some in lives.items() if nodeid in present}
        self.seen_before = {
            nodeid: before
            for nodeid, some in lives.items()
            if (before := some[:-1] if nodeid in present else some)
        }

    def fill(self, queue: Key, priority: int, place: int, stored: bytes) -> None:
        """A message has come."""
        known = self.queues.get(queue)
        if known is None:
            return
        area = known.areas[priority]
        index = place - area.first
        if 0 <= index < len(area.messages) and not content_of(area.messages[index]):
            area.messages[index] = stored
            self.absent -= 1

    def give_up_absent(self) -> None:
        """Nobody is here who could bring them: they do not count until somebody comes who can."""
        for queue in self.queues.values() if self.absent else ():
            for area in queue.areas:
                area.messages, area.lost, area.used = area.whole()
        self.absent = 0
        self._count()

    def _count(self) -> None:
        areas = [area for queue in self.queues.values() for area in queue.areas]
        self.messages = sum(len(area.messages) for area in areas)
        self.bytes = sum(area.used for area in areas)

    def keep(self, present: Collection[int], time: int, now: float) -> None:
        """What nodes had open that are not there is closed, and nobody there waits for replies."""
        for key in [key for key in self.opened if key.nodeid not in present]:
            self.close(key, time, now)
        for queue in self.queues.values():
            if queue.opener is None and not queue.close_time:
                queue.close_time, queue.closed_at = time, now
        self.asked = {number: one for number, one in self.asked.items() if one.nodeid in present}

    # What is told of it.

    def take_changes(self) -> list[Change]:
        """Those since the last time."""
        changes, self.changes = self.changes, []
        return changes

    def __iter__(self) -> Iterator[Queue]:
        return iter(self.names.values())


def _agrees(queue: Queue, attributes: MsgAttributes) -> bool:
    sizes = tuple(area.size for area in queue.areas)
    return (sizes, queue.flags) == (attributes.area_sizes, attributes.creation_flags)
