"""What becomes of queues when nodes meet: all decide the same, from what each part of them knows.

Each part knows which operations of every node it has carried out.  What it has seen and does not have any
more is over: read, closed, unlinked.  What it has not seen is new to it.  So everything is kept once, and
nothing comes back.  (A. Bieniusa et al., An optimized conflict-free replicated set, 2012.)

What several parts have comes first, in the order of the part with more nodes, then of that with the lowest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain

from aisexec.services.msg.entries import (
    DURABLE,
    FOLLOWS_UNIONS,
    SHARES_STORED,
    TELLS_LIVES,
    Entry,
    QueueEntry,
)
from aisexec.services.msg.gathering import Gathering
from aisexec.services.msg.groups import Group
from aisexec.services.msg.queue import Opener, Queue
from aisexec.services.msg.seen import Lives, hull, united
from aisexec.services.msg.sides import Side, durable_queues, unions
from aisexec.services.msg.table import Table, followed
from aisexec.services.msg.transfer import Lacked
from aisexec.services.serials import Key


class Merger:
    """What comes of it, for a node that was in step with one part."""

    def __init__(self, sides: Iterable[Side], table: Table, here: int, now: float, rules: int) -> None:
        """table: as the node has it.  now: on its own clock.  rules: see entries.TELLS_LIVES."""
        self._tell_lives = rules >= TELLS_LIVES
        self._sides = sorted(sides, key=lambda side: (-len(side.members), min(side.members)))
        known = [pair for side in self._sides for pair in side.moved.items()]
        known_as = unions(known) if rules >= FOLLOWS_UNIONS else followed(known)
        for side in self._sides if rules >= FOLLOWS_UNIONS else ():
            side.follow(known_as)
        self._table = table
        own = next(side for side in self._sides if here in side.members)
        self.is_source = own.counts
        """Durable state is what this node has."""
        self._queues, self._moved = _united(_queues(self._sides, now), rules)
        self._counting = [side for side in self._sides if side.counts]
        sorts = rules >= SHARES_STORED
        self._gathering = Gathering(self._sides, own, here, table.queues, known_as, sorts=sorts)

    @property
    def to_send(self) -> Sequence[Lacked]:
        """Messages that this node has to bring to those who lack them."""
        return self._gathering.to_send

    @property
    def lacking(self) -> dict[int, int]:
        """Nodes that lack some, each with the lowest of those who lack the same."""
        return {
            nodeid: min(side.members)
            for index, side in enumerate(self._sides)
            if index in self._gathering.lacking
            for nodeid in side.members
        }

    def steps(self) -> Iterator[None]:
        """What takes long, before `take_over`."""
        return self._gathering.gather(self._queues, self._moved)

    def was_read(self, queue: Key, stored: bytes, removal: Key) -> bool:
        """Has a part given this message to somebody that did not hear of its removal by a node here?"""
        if not self.is_source and queue in self._queues and self._queues[queue].durable:
            return not self.counting_saw(*removal)
        return self._gathering.is_dropped(queue, stored, removal)

    def counting_saw(self, nodeid: int, serial: int) -> bool:
        """Has a side whose durable state counts carried out this operation, and not refused it?"""
        key = Key(nodeid, serial)
        return any(side.saw(nodeid, serial) and key not in side.refused for side in self._counting)

    def take_over(self) -> None:
        """From now on the table is that of all."""
        sides, queues = self._sides, self._queues
        asked = {
            number: one for side in sides for number, one in side.asked.items() if one.nodeid in side.members
        }
        groups = _groups(sides, queues, self._moved)
        self._table.replace(queues.values(), groups, asked, self._gathering.absent)
        self._table.know(*self._seen())
        self._table.refused.clear()
        self._table.refused.extend(self._refused())
        if self._tell_lives:
            known = [side.moved for side in sides]
            self._table.remember_moved(chain.from_iterable(map(dict.items, (*known, self._moved))))
        self._table.remember_unlinked(chain.from_iterable(side.unlinked for side in sides))

    def _refused(self) -> Iterator[Key]:
        """Messages for which no part had room, and those that were dropped with a part's durable state."""
        yield from (key for side in self._sides for key in side.last_dropped if not self.counting_saw(*key))
        for key in dict.fromkeys(chain.from_iterable(side.refused for side in self._sides)):
            if all(key in side.refused or not side.saw(*key) for side in self._sides):
                yield key

    def _seen(self) -> tuple[Lives, frozenset[int]]:
        """Operations of all nodes, and those nodes that know of no later ones of their own."""
        lives = united(side.lives for side in self._sides)
        if not self._tell_lives:
            return {nodeid: (hull(some),) for nodeid, some in lives.items()}, frozenset(lives)
        return lives, frozenset().union(*(side.living & side.members for side in self._sides))


# Queues.


def _queues(sides: Sequence[Side], now: float) -> Iterator[Queue]:
    durable, gone = durable_queues(sides)
    for key in dict.fromkeys(chain.from_iterable(side.queues for side in sides)):
        if key in gone:
            continue
        having = [side for side in sides if key in side.queues]
        holders = [side for side in having if key not in side.silent_of]
        queue = _queue(key, holders, now)
        queue.durable = key in durable
        for side in having:
            _add_opener(queue, side)
        dropped = [side for side in sides if side.has_dropped(key) and (side.counts or not queue.durable)]
        unlinked = [side for side in holders if not side.queues[key][0].linked]
        unlinked += [side for side in dropped if key in side.unlinked]
        linked = [side for side in holders if side not in unlinked]
        queue.linked = bool(linked) and _is_news(key, linked, unlinked)
        if queue.opener is not None or (queue.linked and _is_news(key, linked, dropped)):
            yield queue


def _changed(entry: QueueEntry) -> Key:
    return Key(entry.changed_nodeid, entry.changed_serial)


def _is_news(key: Key, holders: Sequence[Side], others: Sequence[Side]) -> bool:
    """Has it been opened, or sent to, without the knowledge of each of the others?"""
    changes = [_changed(side.queues[key][0]) for side in holders]
    return all(any(not other.saw(*change) for change in changes) for other in others)


def _queue(key: Key, holders: Sequence[Side], now: float) -> Queue:
    entries = [side.queues[key][0] for side in holders]
    first, name = holders[0].queues[key]
    queue = Queue(key, name, first.attributes)
    queue.set_thresholds(first.thresholds)
    queue.reached = bool(first.reached & ~DURABLE)
    queue.changed = max(map(_changed, entries), key=lambda change: (change.serial, change.nodeid))
    queue.close_time = max(entry.close_time for entry in entries)
    queue.closed_at = now - min(entry.idle for entry in entries) / 1e9
    return queue


def _add_opener(queue: Queue, side: Side) -> None:
    entry, _ = side.queues[queue.key]
    if entry.opener in side.members:
        opener = Opener(Key(entry.opener, entry.opened), entry.pid, entry.open_time)
        queue.opener = _first(queue.opener, opener)


def _first(one: Opener | None, other: Opener | None) -> Opener | None:
    """Who has opened it first keeps it."""
    return min(
        (opener for opener in (one, other) if opener is not None),
        key=lambda opener: (opener.time, opener.key),
        default=None,
    )


def _united(queues: Iterable[Queue], rules: int) -> tuple[dict[Key, Queue], dict[Key, Key]]:
    """There is one of each name, the oldest; and which one has taken the place of which others."""
    found: dict[Key, Queue] = {}
    names: dict[bytes, Queue] = {}
    moved: dict[Key, Key] = {}
    for queue in sorted(queues, key=lambda one: (one.key.serial, one.key.nodeid)):
        known = names.setdefault(queue.name, queue) if queue.linked else queue
        if known is not queue:
            moved[queue.key] = known.key
            if queue.durable and not known.durable and rules >= FOLLOWS_UNIONS:
                known.flags, known.retention = queue.flags, queue.retention
            known.unite(queue)
            known.opener = _first(known.opener, queue.opener)
        else:
            found[queue.key] = queue
    return found, moved


# Groups.


def _groups(
    sides: Sequence[Side], queues: Mapping[Key, Queue], moved: Mapping[Key, Key]
) -> dict[bytes, Group]:
    """With the members of all sides, and the policy of the older one."""
    found: dict[bytes, Group] = {}
    for name in dict.fromkeys(chain.from_iterable(side.groups for side in sides)):
        holders = [
            side for side in sides if name in side.groups and not _is_deleted(sides, side.groups[name])
        ]
        if not holders:
            continue
        oldest = min(
            (side.groups[name] for side in holders), key=lambda one: (one.key.serial, one.key.nodeid)
        )
        group = found[name] = Group(oldest.key, name, oldest.priority)
        for side in holders:
            for key, inserted in side.inserted[name].items():
                queue = queues.get(moved.get(key, key))
                if queue is None or not queue.linked or queue.key in group.members:
                    continue
                if not any(one.saw(*inserted) and key not in one.inserted.get(name, ()) for one in sides):
                    group.insert(inserted, queue)
        if group.members:
            group.next = holders[0].groups[name].detail % len(group.members)
    return found


def _is_deleted(sides: Sequence[Side], entry: Entry) -> bool:
    """Some side has seen it, and does not have it any more."""
    return any(
        side.saw(*entry.key) and (entry.body not in side.groups or side.groups[entry.body].key != entry.key)
        for side in sides
    )
